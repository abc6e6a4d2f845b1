import { readLogLine, runFailover, stepOf } from '../../bench/cluster/failover-command.js';
import { signalProcess } from './inside-host.js';
import { pick, type Random } from './random.js';
import type { Site } from './site.js';

/** About as long as the pause and the move take, so that the kill can hit any part of them. */
const latestKillMs = 1_500;

/**
 * Makes a switchover in a healthy cluster, and kills one host's relay during it. A storm refuses or interrupts most
 * switchovers, so sessions would otherwise hardly ever be carried.
 */
export async function switchOverAndKillRelay(
  site: Site,
  random: Random,
  say: (what: string) => void,
  signal: AbortSignal,
): Promise<void> {
  const victim = pick(random.next(), site.cluster.bouncers) ?? 'app01';
  const after = random.between(0, latestKillMs);
  const kill = async (): Promise<void> => {
    await site.wait(after);
    if ((await signalProcess(site, victim, 'relay', 'KILL')) !== '')
      say(`  the relay on ${victim} was killed`);
  };
  let killed: Promise<unknown> | undefined;
  const onLog = (text: string): void => {
    const line = readLogLine(text);
    // The wait fails only if the run is aborted, and then the command throws too.
    if (line !== undefined && stepOf(line) === 'pause') killed ??= kill().catch(() => undefined);
  };
  say('a switchover begins, in which one relay will be killed');
  const { status } = await runFailover(site.cluster.playground, 'client01', {
    format: 'json',
    onLog,
    signal,
  });
  await killed;
  say(`  pgcm failover exited with status ${status}`);
}
