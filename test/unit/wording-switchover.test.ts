import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Statement } from '../../src/domain/checks/statements.js';
import { jobsIn, turnJob } from '../../src/domain/operations/jobs.js';
import { foreign, uncoded, type Problem } from '../../src/domain/problems/problem.js';
import { addition } from '../../src/domain/problems/switchover/additions.js';
import { notCleaned as cleanup } from '../../src/domain/problems/switchover/cleanup.js';
import { clientFinding as client } from '../../src/domain/problems/switchover/clients.js';
import { clusterFinding as cluster } from '../../src/domain/problems/switchover/cluster.js';
import { lossFinding as loss } from '../../src/domain/problems/switchover/losses.js';
import { nodeFinding as node } from '../../src/domain/problems/switchover/nodes.js';
import { proxyFinding as proxy } from '../../src/domain/problems/switchover/proxies.js';
import { switchoverResult as result } from '../../src/domain/problems/switchover/results.js';
import { stepFinding as step } from '../../src/domain/problems/switchover/steps.js';
import { targetFinding as target } from '../../src/domain/problems/switchover/targets.js';
import { pacemakerFinding as pacemaker } from '../../src/managers/pacemaker/explain/wording.js';
import { patroniFinding as patroni } from '../../src/managers/patroni/wording.js';

const error = foreign('why');
const open = {
  pid: 7,
  user: 'app',
  database: 'shop',
  application: '',
  address: '',
  age: 61_000,
  state: 'active',
  query: new Statement('UPDATE t'),
};
const carts = loss('loses-unlogged-rows', 'pg01', { names: ['carts'], count: 1 });
const failure = {
  task: 'start',
  primitive: 'pgsql',
  at: undefined,
  exit: 'error',
  status: 'Timed Out',
  reason: error,
  resource: 'ms',
};
const refused = { host: 'ops1', status: 403, body: error };
const end = {
  step: 'pause',
  error: uncoded(error.text),
  left: [],
  target: 'pg02',
  address: undefined,
};
const left = [{ step: 'rejoin', error: uncoded(error.text) }];

/** Each pattern is for "TEXT | ADVICE". */
// prettier-ignore
const rows: readonly (readonly [Problem, RegExp])[] = [
  [node('node-postgres-unhealthy', 'pg01', { error, server: 'stopped' }), /^postgres: why \| (?!.*PGSQL\.lock).*start it through the cluster manager/],
  [node('node-postgres-unhealthy', 'pg01', { error, server: 'running' }), /docs\/manual-setup\.md.*postgres-user/],
  [node('spare-host-down', 'pg03', { endpoint: 'a:1', isNative: true }), /run: pgcm remove pg03$/],
  [node('spare-host-down', 'pg03', { endpoint: 'a:1', isNative: false }), /\| start this host$/],
  [cluster('entitled-members-down', [], { members: ['pg01'], isNative: true, mayServeUnseen: true }), /^(?!.*pgcm recover).*systemctl restart pgcm-supervise$/],
  [cluster('entitled-members-down', [], { members: ['pg01'], isNative: true, mayServeUnseen: false }), /pgcm recover --dry-run$/],
  [cluster('failover-lock-held', [], { holder: undefined, key: 'k' }), /pgsql-cluster-manager.*expires after 60s/],
  [cluster('failover-lock-held', [], { holder: { id: 'x', host: 'ops1', pid: 7, since: 'noon' }, key: 'k' }), /x \(on ops1, pid 7, since noon.*expires after 10s/],
  [node('node-not-inspected', 'pg01', { error, isTooOld: false }), /is safe: why \|/],
  [node('spare-standby-hangs', 'pg03', { error }), /^this standby is connected.*: why\./],
  [cluster('leftover-move', [], { run: 'x' }), /^the cluster manager still has a request to move the primary, left by switchover x \|/],
  [cluster('job-before-switchover', [], { id: 'turn-pg01', job: turnJob({ host: 'pg01', what: 'reboots' }) }), /pg01 reboots/],
  [target('target-not-receiving', 'pg01'), /receives no WAL/],
  [carts, /unlogged tables: carts \|/],
  [step('checkpoint-unfinished', 'pg01', { error }), /: why \| .*checkpoint-timeout$/],
  [cluster('entitlement-unusable', [], { why: undefined }), /no record of who may be promoted \| .*pgcm adopt/],
  [cluster('route-missing', [], { why: undefined }), /no address of the primary.*supervise/],
  [cluster('pause-not-estimated', [], { expiry: 25_000, unread: 0, first: error }), /limited to 25s \(pause-expiry\) \| $/],
  [cluster('pause-not-estimated', [], { expiry: 'never', unread: 1, first: error }), /no limit, because pause-expiry is 0; .*could not read 1 .*: why/],
  [addition('target-was-named', 'pg03', { safe: [] }), /\| no member can be promoted safely now: start .*--dry-run/],
  [addition('target-was-named', 'pg03', { safe: ['pg02'] }), /safely now: pg02$/],
  [addition('loss-not-accepted', 'pg01', { loss: carts }), /SET LOGGED.*pgcm\.accept_loss.*add --accept-loss$/],
  [addition('problem-outlasted-wait', [], { found: uncoded('down'), waited: 5_000 }), /^down; pgcm waited 5s, but/],
  [client('blocker-too-old', 'pg01', { ...open, limit: 5_000 }), /^pid 7 \(user app.*1m1s, active: "UPDATE t".*pg_terminate_backend\(7\).*--terminate-blockers/],
  [client('session-aborted', 'pg01', { ...open, work: 'dump' }), /dump again$/],
  [client('switchover-without-role', 'pg01', { error, megabytes: 1_024 }), /up to 1GB/],
  [client('switchover-without-role', 'pg01', { error, megabytes: 1_025 }), /up to 1025MB/],
  [proxy('proxy-bouncer-gone', 'a', { host: 'app01', error }), /\| start PgBouncer on app01/],
  [proxy('proxy-route-failed', 'a', { host: 'app01', error }), /\| see the log of pgcm proxy on app01/],
  [proxy('query-wait-below-pause', 'a', { name: '6432', limit: 4_000, expiry: 5_000 }), /\(4s\).*\(5s\)/],
  [step('flushes-outlast-pause', 'pg02', { took: 500, seconds: 43, option: 'pause-expiry', limit: 25_000 }), /takes 500ms.*pause-expiry is 25s.*--pause-expiry 65s$/],
  [step('move-not-verified', [], { proxies: 'a b c d e f g h i j k'.split(' ') }), /: a, .*, j \|/],
  [step('shutdown-cut', 'pg01'), /handover-timeout, so.*PostgreSQL log/],
  [step('shutdown-cut-in-exits', 'pg01'), /processes to exit.*huge pages/],
  [step('shutdown-cut-by-unlogged', 'pg01', { megabytes: 99 }), /99 MB.*unlogged tables.*TRUNCATE/],
  [step('shutdown-cut-by-writes', 'pg01', { megabytes: 99 }), /99 MB.*fewer writes/],
  [step('shutdown-cut-by-slow-disk', 'pg01', { megabytes: 1 }), /only 1 MB.*its disk/],
  [result('switchover-done-unclean', [], { ...end, left }), /primary is pg02.*rejoin: why/],
  [result('switchover-target-unusable', [], { ...end, left }), /moved to pg02, but clients cannot use it: rejoin: why/],
  [result('switchover-refused', [], end), /^pause: why \|/],
  [result('switchover-undone', [], { ...end, hasPaused: true }), /^pause: why; .*rolled back, and the primary was not moved/],
  [result('switchover-interrupted', [], { ...end, hasPaused: false, signal: 'SIGTERM' }), /^SIGTERM: no client was paused, and the primary was not moved/],
  [result('switchover-undone-unclean', [], { ...end, left }), /not moved, but the clean-up failed: rejoin: why/],
  [result('switchover-in-doubt', [], { ...end, writable: 'pg01' }), /did not see the move finish: pause: why; pg01 accepts writes now/],
  [result('switchover-in-doubt', [], { ...end, writable: undefined }), /does not know which node to send clients to/],
  [result('step-refused', [], { findings: [step('checkpoint-unfinished', 'pg01', { error })] }), /^pg01: .*: why \(check its disk.*use --force \|/],
  [cleanup('cleanup-node-paused', 'pg03:8080', { error }), /^pg03:8080: could not resume clients.*pause-expiry.*why/],
  [cleanup('cleanup-proxy-paused', 'app01', { run: 'r', limit: '200ms' }), /^proxy app01 has not resumed its clients within 200ms/],
  [cleanup('cleanup-moves-unknown', [], { error }), /^no node could tell whether the cluster manager still has a request to move the primary: why/],
  [cleanup('cleanup-move-left', [], { run: 'r', isListed: true, error }), /switchover r .*may still be moved, so clients stay paused.*why/],
  [cleanup('cleanup-proxy-registered', 'app01', {}), /^proxy app01 is still registered, so pgcm does not forget this proxy/],
  [patroni('patroni-wrong-login', 'pg01', refused), /patroni-password-file on ops1/],
  [patroni('patroni-address-refused', 'pg01', refused), /restapi\.allowlist/],
  [patroni('patroni-needs-certificate', 'pg01', refused), /patroni-tls-cert/],
  [patroni('patroni-wrong-url', 'pg01', refused), /patroni-urls/],
  [target('target-away', 'pg03', { why: pacemaker('pacemaker-node-away', 'pg03', { causes: ['offline'], hasLockFile: false }) }), /^(pg03: )?this member is offline: /],
  [pacemaker('pacemaker-maintenance', []), /\| run: crm_attribute --name maintenance-mode --delete$/],
  [pacemaker('pacemaker-unmanaged', [], { resource: 'ms' }), /--resource ms --meta .*is-managed/],
  [pacemaker('pacemaker-agent-paf', [], { agent: 'a' }), /\(PAF\).*ocf:pgcm:postgresql.*ocf:heartbeat:pgsql/],
  [pacemaker('pacemaker-node-unclean', 'pg03'), /stonith_admin --confirm pg03$/],
  [pacemaker('pacemaker-action-failed', 'pg01', { ...failure, lockFile: undefined }), /^start of pgsql failed on pg01: error \(Timed Out\): why \| .*--cleanup --resource ms --node pg01$/],
  [pacemaker('pacemaker-action-failed', 'pg01', { ...failure, lockFile: '/f' }), /while the file \/f exists; .* not diverged .*delete this file/],
  [pacemaker('pacemaker-ban', 'pg02', { id: 'cli-ban', resource: 'ms', role: 'Promoted' }), /bans ms \(role Promoted\) from pg02 \| .*'<rsc_location id="cli-ban"\/>'.*--clear\)$/],
  // 0.6.0 finds the member in the first words of these.
  [pacemaker('pacemaker-node-maintenance', 'pg02'), /^pg02 is in maintenance mode \| run: crm_attribute --node pg02 --name maintenance --delete$/],
  [pacemaker('pacemaker-node-leaving', 'pg02', { cause: 'standby' }), /^pg02 is in standby mode, but .*run: crm_standby --node pg02 --delete$/],
  [pacemaker('pacemaker-node-leaving', 'pg02', { cause: 'standby-onfail' }), /^pg02 is .*an action failed.*--cleanup --node pg02$/],
  [pacemaker('pacemaker-node-away', 'pg03', { causes: ['standby'], hasLockFile: false }), /^pg03 is in standby mode: .*\| run: crm_standby --node pg03 --delete$/],
  [pacemaker('pacemaker-node-away', 'pg03', { causes: ['offline', 'standby'], hasLockFile: true }), /^pg03 is offline and in standby mode.*pacemaker; then run: crm_standby.*PGSQL\.lock/],
];

describe('the words of a switchover', () => {
  for (const [{ code, text, wayOut }, says] of rows)
    it(code, () => assert.match(`${text} | ${wayOut}`, says));

  it('have no statement in their public text', () => {
    assert.match(
      client('blocker-awaited', 'pg01', open).publicText ?? '',
      /^pid 7 .*active: \(the statement is hidden\): the switchover/,
    );
  });
});

describe('the job of whoever holds the failover lock', () => {
  it('names pgcm cleanup, which has the id of a switchover', () => {
    const textOf = (isCleanup: boolean): unknown => jobsIn({}, { holder: { id: 'r', isCleanup } })[0]?.text;
    assert.deepEqual([textOf(true), textOf(false)], ['pgcm cleanup is running', 'a switchover is running']);
  });
});
