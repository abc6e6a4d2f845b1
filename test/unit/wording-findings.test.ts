import assert from 'node:assert/strict';
import { it } from 'node:test';
import { describeFailures } from '../../src/checks/findings/rehearsal.js';
import type { LockBlocker } from '../../src/domain/checks/checkup.js';
import { describeFinding, type Finding } from '../../src/domain/checks/finding.js';
import type { Failure, FailureCause } from '../../src/domain/checks/rehearsal.js';
import { Statement } from '../../src/domain/checks/statements.js';
import { ofBackups } from '../../src/domain/problems/findings/backups.js';
import { care } from '../../src/domain/problems/findings/care.js';
import { checkups } from '../../src/domain/problems/findings/checkups.js';
import { ofEndpoints } from '../../src/domain/problems/findings/endpoints.js';
import { ofPools } from '../../src/domain/problems/findings/pools.js';
import { configuration } from '../../src/domain/problems/findings/settings.js';
import { vacuum } from '../../src/domain/problems/findings/vacuum.js';
import { slowStandbyFinding } from '../../src/domain/problems/members/slow-standbys.js';
import { foreign } from '../../src/domain/problems/problem.js';
import { slotWith } from '../fakes/checkup.js';

const failed = (part: Failure['part'], about: string, cause?: FailureCause, proxies = 1): Finding => {
  const failure = {
    part,
    member: 'pg02',
    about,
    cause,
    why: 'password authentication failed',
    isProxy: part === 'clients',
  };
  return (
    describeFailures(Array.from({ length: proxies }, (_, at) => ({ ...failure, by: `host${at}` })))[0] ??
    assert.fail()
  );
};

const queue = {
  endpoint: 'pooled',
  user: 'app',
  database: 'shop',
  host: 'app01',
  clientsWaiting: 40,
  servers: 2,
  longestWait: 12_000,
};
const lockedBy = (kind: LockBlocker['kind'], gid = ''): Finding => {
  const backend = { pid: 7, user: 'app', database: 'shop', application: '', address: '', member: 'pg01' };
  const blocker = {
    ...backend,
    kind,
    gid,
    age: 60_000,
    state: 'active',
    query: new Statement(''),
    waiters: [1],
  };
  return ofPools(`pool-locked-by-${kind}`, 'app01', { ...queue, blocker });
};

const disk = { path: '/wal', holds: ['wal'], usual: 2_000, peak: 0 } as const;
const slots = { used: 97, total: 100, reserved: 3, advised: 150, isNative: false };
const slot = { ...slotWith('feed', { oversized: true }), hasOldXmin: false, isOnStandby: true };
const forgotten = (hold: string): Finding =>
  ofBackups('expiry-hold-forgotten', [], { age: 0, hold, keep: '14d' });
const logins = [
  { user: 'app', database: 'shop', address: '::1' },
  { user: 'replicator', database: '', address: '::2' },
];

const client = { user: 'app', database: 'shop', application: 'jobs' };
const error = foreign('why');
const proxies = ['app01'];
const replayBlocked = (pids: readonly number[], isCertain: boolean, hasStandby = true): Finding => {
  const query = { user: 'bi', database: 'shop', application: '', address: '', age: 45_000, isCertain };
  const blockers = pids.map((pid) => ({ ...query, pid }));
  return checkups('query-blocks-replay', 'pg03', { primary: 'pg01', blockers, isCertain, hasStandby });
};

const late = { usual: 2, peak: 240, isReplay: false, blockers: [], isCertain: false };
const report = {
  pid: 7,
  user: 'bi',
  database: 'shop',
  application: 'report',
  address: '',
  age: 5_000,
  isCertain: true,
};
const blocked = { blockers: [report], isCertain: true };

// prettier-ignore
const table: readonly (readonly [Finding, RegExp])[] = [
  [slowStandbyFinding('slow-standby-exchanged', 'pg02', late), /slow.*about 2 ms.*240 ms.*no longer wait.*check the disk/],
  [slowStandbyFinding('slow-standby-exchanged', 'pg02', { ...late, ...blocked, isReplay: true }), /pid 7 .*on pg02: SELECT pg_terminate_backend\(7\)/],
  [slowStandbyFinding('slow-standby-kept', 'pg02', { ...late, faster: 'pg03' }), /Commits wait for it.*pg03/],
  [slowStandbyFinding('slow-standby-unrivalled', 'pg02', { ...late, isReplay: true }), /replays.*no standby is clearly faster.*wait_event/],
  [slowStandbyFinding('commits-await-replay', 'pg01', { ...blocked, standby: 'pg02' }), /^(?!.*repair).*replay on pg02.*pid 7 .*bi.*report.*on pg02: SELECT pg_terminate_backend\(7\)/],
  [failed('clients', '', undefined, 1_000), /the clients of proxies (host\d, ){4}host4 and 995 more cannot connect.*check the firewalls/],
  [failed('clients', 'probe-user', 'password'), /check the password on the host of the proxy.*VALID UNTIL/],
  [failed('clients', 'probe-user', 'no-connect'), /GRANT CONNECT.*the role in probe-user/],
  [failed('clients', 'probe-user'), /proxy host0 cannot log in.*check this member's pg_hba.conf and log/],
  [failed('database', 'shop', 'closed'), /the database shop fails.*undo the change/],
  [failed('database', 'shop', 'damaged'), /pgcm rebuild pg02/],
  [failed('database', 'shop', 'lost-memory'), /pgcm restart/],
  [failed('database', 'shop'), /remove the cause that this error names/],
  [failed('database', 'shop', 'unknown'), /remove the cause that this error names/],
  [failed('replication', '', 'password'), /check the password file on host0/],
  [failed('replication', '', 'lost-memory'), /^(?!.*firewall).*pgcm restart/],
  [failed('replication', ''), /check the firewalls/],
  [lockedBy('transaction'), /40 clients.*pooled.*pid 7 .*pg01: SELECT pg_terminate_backend\(7\)/],
  [lockedBy('prepared', 'tx-1'), /ROLLBACK PREPARED 'tx-1'/],
  [lockedBy('prepared', "a'\n"), /PREPARED E'a\\U00000027\\U0000000a'/],
  [lockedBy('replay'), /^(?!.*terminate).*On pg01, the replay/],
  [ofPools('pool-exhausted', 'app01', queue), /enlarge the pool/],
  [ofPools('pool-exhausted', 'app01', { ...queue, servers: 0 }), /no connection.*log of PgBouncer/],
  [ofPools('connections-run-out', 'pg01', slots), /refuses new clients.*raise max_connections to 150/],
  [ofPools('connections-run-out', 'pg01', { ...slots, used: 90, isNative: true }), /will refuse.*pgcm config set max_connections=150/],
  [ofPools('pools-outgrow-server', [], { ...slots, proxies: 5, pools: 100, sessions: 0, own: 15 }), /^5 hosts can need 115 /],
  [ofEndpoints('name-shut-out', [], { name: 'pgbouncer', why: 'console-user' }), /^the role "pgbouncer" cannot be used.*NEW_NAME\)$/],
  [ofEndpoints('switchover-closes-sessions', [], { sessions: 2, proxies }), /closes 2 sessions of the session endpoint \(on app01\)/],
  [ofEndpoints('pooled-session-feature', [], { ...client, pid: 1, feature: 'listen' }), /role app, database shop, application jobs\) has run LISTEN.*session endpoint/],
  [ofEndpoints('pooled-tool', 'app01', { ...client, application: 'pg_dump' }), /pg_dump \(role app, database shop\).* of app01 .*session endpoint/],
  [ofEndpoints('pooled-session-state', [], { ...client, feature: 'listen' }), /\(role app, database shop\).*LISTEN.*port 6433/],
  [ofEndpoints('pooled-session-state', [], { ...client, feature: 'setting', command: 'pgcm config set pool-mode=session' }), /used SET.*run: pgcm config set pool-mode=session/],
  [ofEndpoints('lock-may-be-pooled', [], client), /role app .* advisory lock in shop.*unless only sessions.*port 6433/],
  [ofEndpoints('endpoint-at-limit', [], { endpoint: 'session', host: 'app01', limit: 50 }), /^the session endpoint .* limit of 50 .*session\.local\.ini/],
  [ofEndpoints('endpoint-fails', [], { endpoint: 'session', host: 'app01', error }), /^the session endpoint .*: why.*pgcm-pgbouncer@session\)$/],
  [ofEndpoints('listens-on-absent-address', [], { listening: [{ proxy: 'app01', address: '172.17.0.11' }] }), /^[^:]*: 172\.17\.0\.11 on app01 .*pgcm listen/],
  [ofEndpoints('health-checks-missing', [], { open: ['pg01'], unset: ['pg02'] }), /on pg01, but not on pg02 \(.*pgcm listen/],
  [ofEndpoints('cannot-pool-prepared', [], { proxies }), /^PgBouncer on app01 .*JDBC.*install PgBouncer/],
  [ofEndpoints('cannot-delay-packets', [], { proxies, error }), /app01 .*: why.*delay-packets/],
  [care('certificate-expires', [], { kind: 'clients', host: 'pg01', expires: '2026-01-10T00:00:00Z' }), /for clients on pg01 expires on 2026-01-10 /],
  [care('site-certificate-missing', 'pg02'), /^pg02: pg02 lacks/],
  [care('site-certificate-unusable', 'pg01', { error }), /^pg01: pg01 keeps .*: why/],
  [replayBlocked([7], true, false), /^pg03: a query keeps this standby from following pg01\. Its replay waits for pid 7 \(user bi, database shop\), in a transaction for 45s\. Meanwhile, the primary has no standby \(to terminate it, run on pg03: SELECT pg_terminate_backend\(7\)\)$/],
  [replayBlocked([1, 2, 3, 4], true), /pid 3 .*and 1 more\. Meanwhile, it falls behind.*SELECT pg_terminate_backend\(1\), .*\(4\)\)$/],
  [replayBlocked([1, 2], false), /at least one of pid 1 .*pid 2 .*SELECT pg_terminate_backend\(1\)\)$/],
  [configuration('hba-would-refuse', 'pg02', { primary: 'pg01', logins }), /: app from ::1 to the database shop, replicator from ::2 for replication /],
  [checkups('disk-has-fault', 'pg01', { ...disk, fault: 'hangs' }), /the disk of \/wal \(wal\) hangs/],
  [checkups('disk-has-fault', 'pg01', { ...disk, fault: 'fails' }), /fails to write/],
  [checkups('disk-writes-slowly', 'pg01', disk), /is slow.* takes about 2.0 s/],
  [vacuum('member-slot-lags', 'pg02', { ...slot, owner: 'pg03' }), /^(?!.*(drop|unused)).*slot for pg03 retains/],
  [vacuum('slot-copy-lags', 'pg02', slot), /^(?!.*(drop|unused)).*copy of the failover slot feed/],
  [ofBackups('backup-overdue', [], { time: 'T', age: 5 * 86_400_000, isFuture: false }), /from 5 d ago/],
  [ofBackups('backup-overdue', [], { time: 'T', age: -1, isFuture: true }), /in the future/],
  [ofBackups('expiry-held-after-restore', []), /pgcm restore --discard/],
  [ofBackups('expiry-held-by-kit', [], { keep: '14d' }), /pgcm backup setup --keep-backups 14d/],
  [forgotten('expiry-held-after-restore'), /run: pgcm restore --discard/],
  [forgotten('expiry-held-by-upgrade'), /run: pgcm upgrade --finish/],
  [forgotten('expiry-held-by-kit'), /run: pgcm backup setup --keep-backups 14d/],
];

for (const [found, words] of table)
  it(`${found.code} says ${words.source}`, () => assert.match(describeFinding(found), words));
