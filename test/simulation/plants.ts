// Bugs that the simulation must find. They show that each of its checks can fail.
import { plants as ofTorture, type Edit } from '../torture/plants.js';
import type { ScenarioName } from './scenarios/names.js';

const edit = (file: string, find: string, replace: string): Edit => ({
  file: `dist/src/${file}.js`,
  find,
  replace,
});

const [VERDICT, HOST_WATCH] = ['member/observe/primary/verdict', 'member/observe/primary/host-watch'];

export interface Plant {
  /** The scenario that finds the bug most often. */
  readonly scenario: ScenarioName;
  readonly edits: readonly Edit[];
}

const plant = (name: string, scenario: ScenarioName, ...edits: readonly Edit[]): [string, Plant] => [
  name,
  { scenario, edits },
];

const shared = (name: string, scenario: ScenarioName): [string, Plant] =>
  plant(name, scenario, ...(ofTorture.find((one) => one.name === name)?.edits ?? []));

export const plants: ReadonlyMap<string, Plant> = new Map([
  shared('entitled-before-proof', 'distant-standby'),
  shared('degraded-before-record', 'cut-off-primary'),
  // A member that has restarted takes the role without a look at the others.
  plant(
    'restart-trusted',
    'forgetful-disk',
    edit('member/observe/wal/wal-watch', '!this.proof.isProven', 'false'),
  ),
  // It does not fetch the longer WAL of a member that is not entitled.
  plant('donor-ignored', 'longest-wal', edit('member/observe/wal/contest', '!mayFetch', 'true')),
  // The record does not say that the new primary may have lost WAL.
  plant('doubt-not-noted', 'late-proof', edit('member/act/promotion', 'unproven && { unproven }', '{}')),
  // A standby is entitled while its WAL is still on the way.
  plant(
    'sent-as-flushed',
    'distant-standby',
    edit('member/replication/proof', 'least(one.sent, one.flushed)', 'one.sent'),
  ),
  // A promotion reuses the timeline of one that has failed.
  plant(
    'timeline-reused',
    'failed-promotion',
    edit('domain/replication/known-past', 'record.highest + 1', 'record.timeline + 1'),
  ),
  // A switchover moves the primary although a proxy has resumed its clients.
  plant(
    'moved-without-pause',
    'pause-ends-early',
    edit('operations/switchover/steps/migrate', 'await requireStillPaused(context, signal);', ''),
  ),
  // A new proxy resumes its clients before it has read the pause request.
  plant('resumed-at-start', 'proxy-dies-in-pause', edit('daemons/proxy/daemon', 'await ready(signal);', '')),
  // A move is requested before the target has all WAL.
  plant(
    'handover-without-drain',
    'stalled-stream',
    edit('member/act/handover', 'await postgres.drain(to, signal, primary);', ';'),
  ),
  // A promotion ignores `pgcm config set sync-mode=strict`.
  plant(
    'strict-spec-ignored',
    'strict-mode',
    edit('member/parts/deciding', 'shared.syncPolicy.strict ?? options.strict', 'options.strict'),
  ),
  // So does a new process, until it has read the spec.
  plant(
    'strict-spec-unread',
    'strict-mode',
    edit('daemons/supervise/daemon', 'member.shared.isComplete', 'true'),
  ),
  // A proxy resumes its clients before it has the route to the new primary.
  plant(
    'resumed-before-route',
    'long-transaction',
    edit('proxy/holding/pause-request-handler', 'return release === undefined || (', 'return true || ('),
  ),
  // A proxy resumes its clients as soon as the switchover has died.
  plant(
    'resumed-without-probe',
    'killed-command',
    edit('proxy/holding/pause-request-handler', '!(await this.#acceptsWrites(signal))', 'false'),
    // Otherwise a hold takes over, and the bug does no harm.
    edit('proxy/holding/pause-request-handler', 'await this.#options.holdIfLost?.()', 'void 0'),
  ),
  // A proxy ends its hold whatever the probe finds.
  plant(
    'hold-ended-early',
    'long-outage',
    edit(
      'proxy/holding/hold-watch',
      "if ('why' in finding) {",
      "if (this.#lost !== undefined) return this.#onRecovery(route, signal); if ('why' in finding) {",
    ),
  ),
  // A proxy holds its clients only after silence-timeout.
  plant(
    'held-late',
    'paused-primary',
    edit('proxy/holding/hold-watch', 'address, on, warning', 'address, on'),
  ),
  // A proxy resumes its clients on a primary that has returned during the promotion.
  plant(
    'resumed-during-claim',
    'primary-returns',
    edit('daemons/proxy/daemon', 'claims?.isReplaced(route) === true', 'false'),
  ),
  // The third member goes on streaming from such a primary.
  plant(
    'streamed-during-claim',
    'primary-returns',
    edit('member/observe/observer', '{ followsReplaced: true }', '{}'),
  ),
  // A pause outlasts its time limit.
  plant(
    'pause-never-expires',
    'long-outage',
    edit('adapters/pgbouncer/pausing/pause-manager', 'void this.#expire(pause)', 'void pause'),
  ),
  // A member publishes the primary of an outdated view.
  plant(
    'route-from-old-view',
    'outdated-view',
    edit(
      'member/publish/publisher',
      'const expected = revisionOf(before);',
      'const expected = revisionOf(this.published ?? before);',
    ),
    edit(
      'adapters/etcd/stores/cluster/topology-store',
      'const why = refusalOf(next, before) ??',
      'const why = undefined ??',
    ),
  ),
  // Nobody removes the request of a switchover that has died.
  plant(
    'move-left-behind',
    'killed-command',
    edit('daemons/supervise/daemon', 'janitor,\n        ...rejoining', '...rejoining'),
  ),
  // A new primary confirms its promotion although it has been taken out of the record meanwhile.
  plant(
    'confirmed-without-claim',
    'rival-promotion',
    edit(
      'member/act/promotion',
      'if (record.claim?.member !== member ||',
      'if (false && (record.claim?.member !== member ||',
    ),
    edit('member/act/promotion', 'timeline ||\n            !record.entitled.has(member)) {', 'timeline)) {'),
  ),
  // A router's error counts as a refusal of PostgreSQL's port.
  plant(
    'unreachable-as-closed',
    'hard-pair',
    edit('util/net/listens', "answerOfError(error) === 'refuses'", 'true'),
  ),
  // An idle primary whose pgcm is frozen is replaced before a watchdog that silence-timeout has raised.
  plant('watchdog-not-awaited', 'hard-pair', edit(VERDICT, 'STAYS_STUCK + extra', 'STAYS_STUCK')),
  // A standby that was frozen blames a stuck primary for the WAL that it has missed.
  plant(
    'own-freeze-forgotten',
    'hard-pair',
    edit(VERDICT, 'Math.min(withoutWalFor - extra, observedFor)', 'withoutWalFor - extra'),
  ),
  // The answer of another port outlives its host by a whole silence-timeout.
  plant(
    'early-answer-trusted',
    'hard-pair',
    edit(HOST_WATCH, 'monotonic() + SIGN_LASTS', 'monotonic() + Math.max(SIGN_LASTS, this.silence)'),
  ),
  // A firewall that refuses in the name of a dead host keeps it alive.
  plant(
    'refusal-trusted',
    'hard-pair',
    edit(HOST_WATCH, "state === 'answers' && this.#onOtherSign()", 'this.#onOtherSign()'),
  ),
  // A standby goes on suspecting a hang although it can no longer see whether WAL arrives.
  plant('blind-suspicion', 'hard-pair', edit(VERDICT, "stream === 'session'", 'true')),
  // A full accept queue looks like a lost host.
  plant('other-ports-ignored', 'hard-pair', edit(HOST_WATCH, 'if (!this.#missesProbes)', 'if (true)')),
  // A primary that answers through etcd is replaced.
  plant(
    'echo-ignored',
    'hard-pair',
    edit(VERDICT, '!seen.isEchoed', 'true'),
    edit('member/parts/deciding', '|| opinion.isAnswered', ''),
  ),
  // A primary whose disk blocks pgcm too stays for ever.
  plant('stuck-for-ever', 'hard-pair', edit(VERDICT, 'STAYS_STUCK = 20_000', 'STAYS_STUCK = 2_000_000')),
  // An old primary is never repaired.
  plant(
    'never-rewound',
    'cut-off-primary',
    edit('member/observe/stream-check', "? 'differs' : 'fits'", "? 'fits' : 'fits'"),
  ),
]);
