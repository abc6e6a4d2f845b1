/** How long PostgreSQL alone needs for a clean handover. */
import type { Playground } from '../../playground/client.js';
import { InsideProgram } from '../load/inside-program.js';
import { flushOf } from '../cluster/patience.js';
import type { HandoverConfig, HandoverRecord } from '../load/records.js';
import type { SwitchoverOptions } from './switchover-run.js';
import { sharedBuffers } from '../common/hardware.js';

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

const inMemory = ['/tmp/handover', '/tmp/handover'] as const;
/** An installed host has two disks, so each server gets its own, as in a cluster. */
const onSeparateDisks = ['/var/lib/postgresql/handover', '/var/lib/handover'] as const;

/** @returns the duration of each handover, in ms */
export async function plainHandovers(
  playground: Playground,
  runs: number,
  { clients, workload, print, signal }: Pick<SwitchoverOptions, 'clients' | 'workload' | 'print' | 'signal'>,
): Promise<number[]> {
  const parents = flushOf(playground) === 0 ? inMemory : onSeparateDisks;
  await playground.exec('client01', ['install', '--directory', '--owner=postgres', ...parents]);
  const { programs } = playground.postgres;
  const config: HandoverConfig = {
    programs,
    runs,
    parents,
    sharedBuffers,
    clients,
    ...workload,
  };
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
