import assert from 'node:assert/strict';
import { eventually } from '../support/eventually.js';
import type { Cluster } from './cluster.js';
import { FailoverRun } from './failover-run.js';

/** The text of `pgcm status`, and the command in its first advice. */
export async function firstAdvice(cluster: Cluster): Promise<{ text: string; command: string }> {
  const { stdout: text } = await cluster.run('client01', 'pgcm', 'status');
  const next = /Next: .*/.exec(text)?.[0] ?? '';
  return { text, command: /run(?: there)?: (.*?)(?:\. |$)/.exec(next)?.[1] ?? '' };
}

/** Takes the third node away, moves the primary between the other two, and brings the node back. */
export async function switchOverWithout(
  cluster: Cluster,
  how: 'standby mode' | 'stopped stack',
): Promise<void> {
  await cluster.heal();
  const [old, target] = [await cluster.primary(), await cluster.sync()];
  const third = cluster.nodes.find((node) => node !== old && node !== target) ?? assert.fail();
  const isStandby = how === 'standby mode';
  if (isStandby) await cluster.output(old, 'crm_standby', '--node', third, '--update', 'on');
  else for (const name of ['pacemakerd', 'corosync']) await cluster.service(third, 'stop', name);
  const cause = isStandby ? 'is in standby mode:' : 'is offline:';
  await cluster.output(old, 'crm_resource', '--wait');
  let text = '';
  await eventually(
    async () => {
      ({ text } = await firstAdvice(cluster));
      return text.includes(`${third}: this member ${cause}`) && /^Failover +should work/m.test(text);
    },
    { limit: 60_000, every: 500, what: `status says that ${third} is away, and that a failover should work` },
  ).catch((error: unknown) => assert.fail(`${String(error)}\n${text}`));
  const { command } = await firstAdvice(cluster);

  const refused = await FailoverRun.start(cluster.playground, 'client01', '--to', third);
  assert.equal(await refused.status(), 3, refused.text);
  assert.ok(refused.text.includes(`check: ${third}: this member ${cause}`), refused.text);
  const patience = ['--pause-expiry', '80s', '--rejoin-timeout', '180s'];
  const run = await FailoverRun.start(cluster.playground, 'client01', ...patience);
  assert.equal(await run.status(300_000), 0, run.text);
  assert.equal((await cluster.view(target)).primary, target);

  // The playground has no systemd.
  if (isStandby) await cluster.output(third, 'sh', '-c', command);
  else for (const name of ['corosync', 'pacemakerd']) await cluster.service(third, 'start', name);
  await cluster.heal();
}
