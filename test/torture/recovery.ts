import { machineClock } from '../../bench/common/clock.js';
import { messageOf } from '../../playground/errors.js';
import { rejoin } from '../../playground/rejoin.js';
import type { AgentName } from '../../playground/plan.js';
import { giveUpKeptCommits } from './forgetful-disk.js';
import type { Site } from './site.js';
import { seconds } from './timeline.js';

const healthyMs = 5_000;
const pollMs = 400;
const quickPollMs = 100;
/** When one node is switched off, the clients of the other nodes must get answers within this time. */
const withoutOneMs = 30_000;
/**
 * After a series of faults, the cluster must be healthy again within this time. The clock starts once all hosts and
 * network links are up again.
 */
const recoveryMs = 60_000;
/**
 * Used instead of `recoveryMs` if Pacemaker runs the stock `pgsql` agent. This agent leaves a lock file on the old
 * primary. Recovery takes longer, because the old primary cannot start until the test has deleted that file.
 */
const stockRecoveryMs = 180_000;

export interface Recovery {
  /**
   * waitUntilHealthy() reports the time from the end of the last fault until the cluster was healthy.
   * testWithoutOneNode() reports the time from the loss of the node until the clients of the other nodes got answers.
   */
  readonly ms: number;
  /** If the cluster did not recover in time, this text says what the test was still waiting for. */
  readonly violation?: string;
}

/** Waits until the cluster has been healthy for 5 s without interruption, or until the time limit. */
export async function waitUntilHealthy(
  site: Site,
  agent: AgentName,
  say: (what: string) => void,
): Promise<Recovery> {
  const limit = agent === 'stock' ? stockRecoveryMs : recoveryMs;
  let back = machineClock();
  let hosts = await describeHosts(site);
  let since: number | undefined;
  let said: string | undefined;
  for (;;) {
    const missing = await site.missing();
    const now = machineClock();
    // The time limit starts again whenever a host is switched on or off, for example because the cluster has fenced
    // this host.
    const seen = await describeHosts(site);
    if (seen !== hosts) [hosts, back] = [seen, now];
    if (missing === undefined) {
      since ??= now;
      said = undefined;
      if (now - since >= healthyMs) return { ms: Math.max(0, since - back) };
    } else {
      if (since !== undefined) say(`  the cluster is not healthy any more; waiting for ${missing}`);
      since = undefined;
      if (missing !== said) say(`  waiting for ${missing}`);
      said = missing;
      if (now - back > limit) {
        return {
          ms: now - back,
          violation: `the cluster did not recover within ${seconds(limit)}; the test was still waiting for ${missing}`,
        };
      }
      if (now - back > limit / 3) await giveUpKeptCommits(site, say);
      if (agent === 'stock')
        await rejoin(site.cluster.playground).catch((error: unknown) => messageOf(error));
    }
    await site.wait(pollMs);
  }
}

async function describeHosts(site: Site): Promise<string> {
  const hosts = await site.hosts();
  return hosts.map(({ name, power, cable, since }) => `${name} ${power} ${cable} ${since}`).join();
}

/**
 * Switches off one node of a healthy cluster, and waits until all clients of the other nodes get answers again. The
 * cluster must recover while the node is still off. This is possible, because the remaining nodes have a quorum, and at
 * least one of them is eligible for promotion.
 */
export async function testWithoutOneNode(
  site: Site,
  draw: number,
  say: (what: string) => void,
): Promise<Recovery> {
  const victim = draw < 0.6 ? await site.primary() : await site.standby((draw - 0.6) / 0.4);
  if (victim === undefined)
    return {
      ms: 0,
      violation: 'the cluster was healthy, but the test found no node that it could switch off',
    };
  const { playground } = site.cluster;
  site.held.add(victim);
  await playground.kill(victim);
  const since = machineClock();
  say(`${victim} was switched off, and stays off until all clients of the other nodes get answers`);
  try {
    for (;;) {
      const waiting = site.writers.notAnsweredSince(since).filter((name) => !name.endsWith(victim));
      const ms = machineClock() - since;
      if (waiting.length === 0) {
        say(`  all clients of the other nodes got answers ${seconds(ms)} after ${victim} was switched off`);
        return { ms };
      }
      if (ms > withoutOneMs) {
        const who = [...new Set(waiting)].join(', ');
        return {
          ms,
          violation: `after ${victim} was switched off, some clients of ${who} got no answer for ${seconds(withoutOneMs)}`,
        };
      }
      await site.wait(quickPollMs);
    }
  } finally {
    await playground.start(victim).catch((error: unknown) => site.logProblem(messageOf(error)));
    site.held.delete(victim);
    say(`  ${victim} was switched on again`);
  }
}
