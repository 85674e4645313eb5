# Runs the steps of .ci/run and .ci/nightly, each with a time limit, and collects their results.

results=() status=0 group=
log=$(mktemp)
trap 'end_group; rm -f "$log"' EXIT
trap 'exit 130' INT TERM HUP

# Ends what is left of a step. Its processes get ten seconds to stop their servers.
end_group() {
  if [ -n "$group" ] && kill -- "-$group" 2>/dev/null; then
    for _ in {1..10}; do kill -0 -- "-$group" 2>/dev/null && sleep 1; done
    kill -KILL -- "-$group" 2>/dev/null
  fi
  group=
}

step() { # name, limit, command …
  local limit=${LIMIT:-$2} code word=FAILED
  echo "== $1"
  SECONDS=0
  # timeout leads a process group. The output goes to a file, because a stray process would keep a pipe open.
  : >"$log"
  timeout --kill-after 10 "$limit" "${@:3}" >>"$log" 2>&1 &
  group=$!
  tail -n +1 -f -s 0.2 --pid $group "$log" &
  wait $group
  code=$?
  end_group
  wait
  case $code in
  0) word=ok ;;
  124) word=OVERRAN ;;
  esac
  results+=("$(printf '%-8s%s (%s s, limit %s)' $word "$1" $SECONDS "$limit")")
  echo "== ${results[-1]}"
  [ $code != 0 ] || return 0
  results+=("$({ grep -aE '^(FAILED|OVERRAN|UNFINISHED|failed:|make: \*+) ' "$log" || tail -n 5 "$log"; } | sed 's/^/        /')")
  status=1
  return 1
}

finish() {
  printf '%s\n' '' "${results[@]}"
  exit $status
}
