/** How long PostgreSQL alone needs for a clean handover. No switchover that hands over cleanly can be much faster. */
import type { Playground } from '../../playground/client.js';
import { InsideProgram } from '../load/inside-program.js';
import { flushOf } from '../cluster/patience.js';
import type { HandoverConfig, HandoverRecord } from '../load/records.js';
import type { SwitchoverOptions } from './switchover-run.js';

/** Unlike runuser, setpriv does not fork, so signals reach the program. */
const through = [
  'env',
  'HOME=/var/lib/postgresql',
  'setpriv',
  '--reuid',
  'postgres',
  '--regid',
  'postgres',
  '--init-groups',
];

/** @returns the duration of each handover, in ms */
export async function plainHandovers(
  playground: Playground,
  runs: number,
  { print, signal }: Pick<SwitchoverOptions, 'print' | 'signal'>,
): Promise<number[]> {
  // Both servers share the slow disk, but they take turns with their flushes.
  const parent = flushOf(playground) === 0 ? '/tmp' : '/var/lib/postgresql';
  const config: HandoverConfig = { programs: playground.postgres.programs, runs, parent };
  const program = await InsideProgram.start<HandoverRecord>(playground, 'handover-main', config, { through });
  try {
    await program.reached('ended', signal);
  } finally {
    // SIGTERM lets the program stop its servers. Why it failed is already in the error of reached().
    await program.stop(10_000).catch(() => undefined);
  }
  const times = program.records.flatMap((record) => (record.kind === 'handover' ? [record.ms] : []));
  print(`PostgreSQL without pgcm hands over in ${times.map(Math.round).join(', ')} ms`);
  return times;
}
