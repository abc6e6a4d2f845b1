// Faults at one moment of a switchover.
import { keys } from '../../../src/adapters/etcd/stores/keys.js';
import { exitStatus } from '../../../src/operations/switchover/outcome.js';
import { Interrupted } from '../../../src/util/tasks/interrupt.js';
import { REQUESTS_MOVE } from '../invariants/moves.js';
import { CLAIMED, expect, type Stage } from './stage.js';
import { switchOverCalmly } from './storms.js';

const REQUESTS_PAUSE = /asking all PgBouncers to pause/;

/** A transaction keeps a PgBouncer from pausing. The first switchover gives up or gets Ctrl-C, the second outlasts it. */
export async function longTransaction(stage: Stage): Promise<void> {
  const { cluster, world, primary } = stage;
  const [{ bouncer, host }, { errors }] = [stage.somePooler(), cluster.ledger];
  expect(bouncer !== undefined, 'PgBouncer runs');
  stage.fault(`long transaction: ${host.name}`);
  bouncer.openTransactions += 1;
  const first = stage.switchOver();
  const command = await stage.moment(/pause\.retry/);
  const isInterrupted = world.chance(0.6);
  if (isInterrupted)
    command.after(world.span(200, 1_000), () =>
      cluster.commands.get(command)?.abort(new Interrupted('SIGINT')),
    );
  expect(
    (await first) === (isInterrupted ? 130 : exitStatus['rolled-back']),
    'the switchover is rolled back',
  );
  await untilResumed(stage, 1_000);
  expect(stage.primary === primary && cluster.ledger.errors === errors, 'the clients notice nothing');
  void stage.moment(/pause\.retry/).then(() => bouncer.endTransaction());
  await switchOverCalmly(cluster);
}

export async function proxyDiesInPause(stage: Stage): Promise<void> {
  const { cluster } = stage;
  const [{ host }, { errors }] = [stage.somePooler(), cluster.ledger];
  stage.slowPromotions(2_000, 4_000);
  const ended = stage.switchOver();
  await stage.moment(REQUESTS_MOVE);
  await stage.sleep(0.1, 500);
  stage.strike('kill', host, 'proxy');
  cluster.boot(host);
  await ended;
  expect(cluster.ledger.errors === errors, 'no client has an error');
  stage.endFaults();
}

/** One proxy pauses and is stopped, while the switchover still waits for the other. */
export async function pauseEndsEarly(stage: Stage): Promise<void> {
  const { cluster, primary } = stage;
  const { errors } = cluster.ledger;
  const ended = stage.switchOver();
  await stage.moment(REQUESTS_PAUSE);
  const slow = stage.somePooler().host;
  stage.strike('freeze', slow, 'proxy');
  const { host } = await stage.moment(/proxy: pgbouncer\.paused/);
  await stage.sleep(100, 300);
  stage.fault(`stop: proxy on ${host.name}`);
  cluster.unit(host, 'proxy')?.stop();
  await stage.sleep(300, 1_000);
  cluster.unit(slow, 'proxy')?.process?.thaw();
  await stage.sleep(500);
  stage.endFaults();
  await ended;
  expect(stage.primary === primary && cluster.ledger.errors === errors, 'the clients notice nothing');
}

/** The last asynchronous commits before the pause do not reach the target within handover-timeout. */
export async function stalledStream(stage: Stage): Promise<void> {
  const { cluster, primary } = stage;
  cluster.workload.synchronous = 0;
  const ended = stage.switchOver();
  await stage.moment(REQUESTS_PAUSE);
  stage.fault(`stalled stream: ${primary.name}`);
  primary.withholdsWal = true;
  // The client of a proxy that pauses late has time for some commits.
  const { host } = stage.somePooler();
  stage.strike('freeze', host, 'proxy');
  await stage.sleep(450);
  cluster.unit(host, 'proxy')?.process?.thaw();
  await stage.sleep(1_500, 4_000);
  stage.endFaults();
  await ended;
}

/** The pause and the request lose their owner while no member takes writes. */
export async function killedCommand(stage: Stage): Promise<void> {
  stage.slowPromotions(14_000, 18_000);
  void stage.switchOver();
  const { host } = await stage.moment(REQUESTS_MOVE);
  await stage.moment(CLAIMED);
  stage.strike('kill', host, 'failover');
  await stage.moment(/pause_request\.vanished/);
  await stage.sleep(4_000);
  stage.endFaults();
}

/** The target loses its power when the old primary has begun to shut down. Another member must take over. */
export async function lostTarget(stage: Stage): Promise<void> {
  const { cluster, primary } = stage;
  const timeline = cluster.record?.timeline;
  const ended = stage.switchOver('', primary);
  const { host } = await stage.moment(/action=promote/);
  await stage.sleep(0.1, 12);
  stage.powerOff(host);
  await stage.until(() => cluster.record?.timeline !== timeline, 'a member is promoted');
  await stage.sleep(2_000);
  stage.endFaults();
  expect((await ended) === exitStatus['failed-after-move'], 'the switchover reports its failure');
}

/** The third member hears of the new route long before it hears of the promotion. */
export async function outdatedView(stage: Stage): Promise<void> {
  const { cluster, world, standbys } = stage;
  const target = world.oneOf(standbys.filter(({ name }) => cluster.record?.entitled.has(name)));
  const third = world.oneOf(standbys.filter((host) => host !== target));
  void stage.switchOver(target.name);
  const { host } = await stage.moment(REQUESTS_MOVE);
  stage.fault(`late watches: ${third.name}`);
  cluster.etcd.lateWatches.set(third, [keys.entitlement, keys.coordination]);
  await stage.moment(/^route: /);
  // Its questions would bring that member up to date. The new route alone must end the pause.
  stage.strike('kill', host, 'failover');
  await untilResumed(stage, 3_000);
  await stage.sleep(4_000, 6_000);
  stage.endFaults();
}

function untilResumed(stage: Stage, limit: number): Promise<void> {
  return stage.until(
    () => stage.cluster.poolers.every(({ bouncer }) => bouncer?.paused === false),
    'all clients are resumed',
    limit,
  );
}
