import { ACQUIRED, GRANTEES, INSERT_UNKNOWN_NAMES } from './acquire.js';
import { GRANT_TERMS, ifGrantable, LAST_TOKEN, nextToken, sqlFunction } from './sql-function.js';

/**
 * Each of several leases that share a resource. While any stands, the row of the resource has no holder's hash but this one, and lasts as
 * long as the longest: so it keeps out whoever wants it alone, at servers of any version.
 */
const ALL = `'00000000-0000-0000-0000-000000000000'::uuid`;

export const SHARES = `
create table if not exists holdfast.shares (
  namespace text collate "C" not null,
  name text collate "C" not null,
  token bigint not null,
  hash uuid not null,
  expires_at timestamptz not null,
  primary key (namespace, name, token)
) with (fillfactor = 45);

comment on table holdfast.shares is 'Leases that share a resource, whose own row lasts as long as the longest of them.';
`;

/** Whether the row `l` of a resource stands for leases that share it. */
const IS_SHARED = `l.hash = ${ALL} and l.expires_at > now`;

/** Those who want the same rows wait for each other, in the order of names. */
const LOCK_ROWS = `
  perform from holdfast.leases l
    join (select distinct c.namespace, c.name from unnest(namespaces, names) c(namespace, name)) c
      on l.namespace = c.namespace and l.name = c.name
    order by l.namespace, l.name for update of l;
  now := clock_timestamp();`;

/** Tells the row `l` from all others, whatever its names contain. */
const ROW = 'array[l.namespace, l.name]::text';

/**
 * The same without what somebody holds alone, whose extension and release would find their row in other hands. What was left out counts
 * as held to the end of the call, for without its lock nothing may be granted.
 */
const LOCK_SHAREABLE_ROWS = `
  locked := array(
    select ${ROW} from holdfast.leases l
    join (select distinct c.namespace, c.name from unnest(namespaces, names) c(namespace, name)) c
      on l.namespace = c.namespace and l.name = c.name
    where l.hash = ${ALL} or l.expires_at <= clock_timestamp()
    order by l.namespace, l.name for update of l);
  now := clock_timestamp();`;

/** Grants as `acquire_together` does. */
const ACQUIRE_SHARED = sqlFunction({
  name: 'acquire_shared',
  takes: [
    'server text',
    ...GRANT_TERMS,
    'firsts integer[]',
    'sizes integer[]',
    'namespaces text[]',
    'names text[]',
    ...GRANTEES,
  ],
  returns: ACQUIRED,
  variables: [
    'hindrance double precision;',
    'own uuid[];',
    'c_namespaces text[];',
    'c_names text[];',
    'locked text[];',
    'other record;',
    'mine record;',
    'now timestamptz;',
    'granted bigint;',
  ],
  body: ifGrantable(
    'acquire_shared',
    `${INSERT_UNKNOWN_NAMES}
    ${LOCK_SHAREABLE_ROWS.trim()}
    for n in 1..cardinality(sizes) loop
      own := earlier[n]::uuid[] || hashes[n];
      c_namespaces := namespaces[firsts[n]:firsts[n] + sizes[n] - 1];
      c_names := names[firsts[n]:firsts[n] + sizes[n] - 1];
      select c.claim, l.* into other
        from unnest(c_namespaces, c_names) with ordinality c(namespace, name, claim)
        join holdfast.leases l on l.namespace = c.namespace and l.name = c.name
        where (l.expires_at > now and l.hash is distinct from ${ALL}) or ${ROW} <> all (locked)
        order by c.claim limit 1;
      if found then
        return query select n::bigint, 'held', other.claim::integer, other.token, other.hash, other.lease_id,
          other.client_name, extract(epoch from now - other.granted_at)::double precision * 1000,
          extract(epoch from greatest(other.expires_at, now) - now)::double precision * 1000;
        if waits[n] then
          insert into holdfast.wants as w (namespace, name, server, until)
            select c.namespace, c.name, acquire_shared.server, now + interval '1 s'
            from unnest(c_namespaces, c_names) c(namespace, name) order by 1, 2
            on conflict (namespace, name, server) do update set until = excluded.until
              where w.until < excluded.until - interval '0.5 s';
        end if;
        continue;
      end if;
      select s.token, s.hash into mine
        from unnest(c_namespaces, c_names) c(namespace, name)
        join holdfast.leases l on l.namespace = c.namespace and l.name = c.name
        join holdfast.shares s on s.namespace = c.namespace and s.name = c.name
        where ${IS_SHARED} and s.expires_at > now and s.hash = any (own)
        group by s.token, s.hash having count(*) = sizes[n] limit 1;
      if found then
        return query select n::bigint, 'mine', 1, mine.token, mine.hash, null, null,
          null::double precision, null::double precision;
        continue;
      end if;
      delete from holdfast.shares s using unnest(c_namespaces, c_names) c(namespace, name), holdfast.leases l
        where s.namespace = c.namespace and s.name = c.name and l.namespace = c.namespace and l.name = c.name
          and (s.expires_at <= now or (${IS_SHARED}) is not true);
      select ${nextToken(`max(${LAST_TOKEN})`, 'now')} into granted
        from unnest(c_namespaces, c_names) c(namespace, name)
        join holdfast.leases l on l.namespace = c.namespace and l.name = c.name;
      insert into holdfast.shares (namespace, name, token, hash, expires_at)
        select c.namespace, c.name, granted, hashes[n], now + covers[n] * interval '1 ms'
        from unnest(c_namespaces, c_names) c(namespace, name);
      update holdfast.leases l set
        token = granted, hash = ${ALL}, ttl_ms = ttls[n], granted_at = now,
        expires_at = greatest(case when ${IS_SHARED} then l.expires_at end, now + covers[n] * interval '1 ms'),
        lease_id = lease_ids[n], session_id = session_ids[n], client_name = client_names[n]
      from unnest(c_namespaces, c_names) c(namespace, name)
      where l.namespace = c.namespace and l.name = c.name;
      delete from holdfast.wants w using unnest(c_namespaces, c_names) c(namespace, name)
        where w.namespace = c.namespace and w.name = c.name and w.server = acquire_shared.server;
      return query select n::bigint, 'granted', 1, granted, hashes[n], null, null,
        null::double precision, null::double precision;
    end loop;`,
  ),
});

/** The row of a resource lasts as long as the longest of those that share it. */
const LAST_AS_LONG = `
  update holdfast.leases l set expires_at = greatest(l.expires_at, s.ends)
    from (
      select s.namespace, s.name, max(s.expires_at) as ends
      from (select distinct c.namespace, c.name from unnest(namespaces, names) c(namespace, name)) c
      join holdfast.shares s on s.namespace = c.namespace and s.name = c.name group by 1, 2
    ) s
    where l.namespace = s.namespace and l.name = s.name and ${IS_SHARED} and l.expires_at < s.ends;`;

const EXTEND_SHARED = sqlFunction({
  name: 'extend_shared',
  takes: ['namespaces text[]', 'names text[]', 'hashes uuid[]', 'tokens bigint[]', 'covers double precision[]'],
  returns: ['entry bigint', 'outcome text'],
  variables: ['now timestamptz;'],
  body: `${LOCK_ROWS}
  return query
    with extended as (
      update holdfast.shares s set expires_at = greatest(s.expires_at, now + b.cover_ms * interval '1 ms')
      from unnest(namespaces, names, hashes, tokens, covers) with ordinality
        b(namespace, name, hash, token, cover_ms, entry)
      join holdfast.leases l on l.namespace = b.namespace and l.name = b.name
      where s.namespace = b.namespace and s.name = b.name and s.token = b.token and s.hash = b.hash
        and s.expires_at > now and ${IS_SHARED}
      returning b.entry
    )
    select b.entry, case when x.entry is null then 'lost' else 'renewed' end
    from unnest(names) with ordinality b(name, entry) left join extended x on x.entry = b.entry;
  ${LAST_AS_LONG.trim()}`,
});

/** As `adopt`. */
const ADOPT_SHARED = sqlFunction({
  name: 'adopt_shared',
  takes: [
    'bids integer[]',
    'sizes integer[]',
    'namespaces text[]',
    'names text[]',
    'presented text[]',
    'tokens bigint[]',
    'hashes uuid[]',
    'lease_ids text[]',
    'session_ids text[]',
    'client_names text[]',
    'ttls double precision[]',
    'covers double precision[]',
  ],
  returns: ['bid integer', 'outcome text', 'token bigint'],
  variables: ['now timestamptz;'],
  body: `${LOCK_ROWS}
  return query
    with there as materialized (
      select b.*, count(*) over (partition by b.bid) as found
      from unnest(bids, sizes, namespaces, names, presented, tokens, hashes, covers)
        b(bid, size, namespace, name, presented, token, hash, cover_ms)
      join holdfast.leases l on l.namespace = b.namespace and l.name = b.name
      join holdfast.shares s on s.namespace = b.namespace and s.name = b.name
      where s.token = b.token and s.hash = any (b.presented::uuid[]) and s.expires_at > now and ${IS_SHARED}
    ), adopted as (
      update holdfast.shares s set hash = t.hash, expires_at = greatest(s.expires_at, now + t.cover_ms * interval '1 ms')
      from there t
      where t.found = t.size and s.namespace = t.namespace and s.name = t.name and s.token = t.token
      returning t.bid
    )
    select distinct b.bid, case when a.bid is null then 'lost' else 'adopted' end, b.token
    from unnest(bids, tokens) b(bid, token) left join adopted a on a.bid = b.bid;
  ${LAST_AS_LONG.trim()}`,
});

/** As `release`. The last one to go frees the resource. */
const RELEASE_SHARED = sqlFunction({
  name: 'release_shared',
  takes: ['server text', 'namespaces text[]', 'names text[]', 'hashes text[]', 'tokens bigint[]', 'waits boolean[]'],
  returns: ['entry bigint', 'outcome text', 'wanted boolean'],
  variables: ['now timestamptz;'],
  body: `${LOCK_ROWS}
  return query
    with released as (
      delete from holdfast.shares s
      using unnest(namespaces, names, hashes, tokens) with ordinality b(namespace, name, hashes, token, entry)
      where s.namespace = b.namespace and s.name = b.name and s.hash = any (b.hashes::uuid[])
        and (b.token is null or s.token = b.token)
      returning b.entry, s.expires_at > now as stood
    )
    select b.entry, case when r.stood then 'released' else 'gone' end, coalesce(r.stood, false) and exists (
        select from holdfast.wants w where w.namespace = b.namespace and w.name = b.name
          and w.server <> release_shared.server and w.until > now)
    from unnest(namespaces, names) with ordinality b(namespace, name, entry) left join released r on r.entry = b.entry;
  with left_over as materialized (
    select c.namespace, c.name, (
        select max(s.expires_at) from holdfast.shares s
        where s.namespace = c.namespace and s.name = c.name and s.expires_at > now) as ends
    from (select distinct c.namespace, c.name from unnest(namespaces, names) c(namespace, name)) c
  )
  update holdfast.leases l set
    expires_at = coalesce(o.ends, '-infinity'),
    hash = case when o.ends is not null then l.hash end,
    lease_id = case when o.ends is not null then l.lease_id end,
    session_id = case when o.ends is not null then l.session_id end,
    client_name = case when o.ends is not null then l.client_name end
    from left_over o where l.namespace = o.namespace and l.name = o.name and ${IS_SHARED};`,
});

export const SHARING = [SHARES, ACQUIRE_SHARED, EXTEND_SHARED, ADOPT_SHARED, RELEASE_SHARED];
