#!/bin/sh
# Holds one lock through two steps that each take longer than its TTL.
PATH="$(dirname "$0")/../../node_modules/.bin:$PATH"

HOLDFAST_HANDLE=$(holdfast acquire deploy --ttl "${TTL:-5s}" --wait 10m) || exit
export HOLDFAST_HANDLE
trap 'holdfast release' EXIT

for step in build deploy; do
  holdfast run deploy --use-handle -- sh -c 'echo "$1 with token $HOLDFAST_TOKEN"; sleep "${STEP_SECONDS:-8}"' sh "$step" || exit
done
