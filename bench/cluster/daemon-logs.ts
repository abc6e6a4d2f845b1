/** Collects the logs of `pgcm supervise` and `pgcm proxy` from all hosts, for one benchmark run. */
import type { Playground } from '../../playground/client.js';
import type { DaemonName } from '../../playground/clusters/kind.js';
import { onMachineClock } from '../common/clock.js';
import { readLogLine, type FailoverRun, type LogLine } from './failover-command.js';

export interface DaemonLine extends LogLine {
  readonly host: string;
  readonly daemon: DaemonName;
  /**
   * The machineClock() time at which the line was logged. It can be off by 1 ms, because the log has millisecond
   * resolution.
   */
  readonly at: number;
}

/**
 * How many lines to read from the end of a log. A daemon logs fewer lines than this in one benchmark run. Even an
 * error that keeps repeating does not flood the log.
 */
const lastLines = 2_000;
const roundingMs = 1;

/** Returns what the daemons logged between `started` and `ended`, sorted by time. */
export async function daemonLines(
  playground: Playground,
  { started, ended }: Pick<FailoverRun, 'started' | 'ended'>,
): Promise<DaemonLine[]> {
  const wanted = await Promise.all(
    (['supervise', 'proxy'] as const).map(async (daemon) => {
      const hosts = await playground.hostsWith(daemon);
      return hosts.filter(({ power }) => power === 'on').map(({ name }) => ({ host: name, daemon }));
    }),
  );
  const logs = await Promise.all(
    wanted.flat().map(async ({ host, daemon }) => {
      const { stdout } = await playground.exec(host, playground.logOf(daemon, lastLines));
      return stdout
        .split('\n')
        .flatMap((text) => readLogLine(text) ?? [])
        .map((line): DaemonLine => ({ ...line, host, daemon, at: onMachineClock(line.ts) }));
    }),
  );
  return logs
    .flat()
    .filter(({ at }) => at >= started - roundingMs && at <= ended + roundingMs)
    .sort((a, b) => a.at - b.at);
}

/**
 * Returns the time at which Patroni was asked to move the primary, according to Patroni's log on the old primary. The
 * time in the log of `supervise` would be too early: `supervise` first logs the move, then waits until the standby has
 * received all WAL, and only then asks Patroni. The result is undefined if there is no Patroni, or if Patroni was not
 * asked.
 */
export async function patroniAskedAt(
  playground: Playground,
  primary: string,
  { started }: Pick<FailoverRun, 'started'>,
): Promise<number | undefined> {
  const { stdout } = await playground.exec(primary, [
    'tail',
    '-n',
    String(lastLines),
    '/var/log/node/patroni.log',
  ]);
  return patroniRequests(stdout)
    .map(onMachineClock)
    .find((at) => at >= started - roundingMs);
}

/** Extracts the timestamps of switchover requests from Patroni's log, in milliseconds since 1970. */
export function patroniRequests(log: string): readonly number[] {
  const requests = log.matchAll(/^(\S+) ([\d:]+),(\d+) INFO: received switchover request /gm);
  return [...requests].map(([, day = '', time = '', ms = '']) => Date.parse(`${day}T${time}.${ms}Z`));
}

/**
 * Returns the time at which the cluster manager was asked to move the primary. The request goes from `pgcm failover`
 * through `supervise` to the cluster manager. The time is taken from the log of `supervise`. This way, the
 * benchmark does not blame the cluster manager for the time that the request needs to reach `supervise`.
 */
export function moveIssuedAt(lines: readonly DaemonLine[], target: string): number | undefined {
  return lines.find(
    ({ daemon, event, fields }) =>
      daemon === 'supervise' && /^clients\.\w+\.migrate$/.test(event) && fields['target'] === target,
  )?.at;
}
