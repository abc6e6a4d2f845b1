/** Tells the phases of a member's return from the processes on its host, so that it works with any cluster manager. */
import type { Playground } from '../../playground/client.js';
import { onLine } from '../../playground/lines.js';
import { machineClock } from '../common/clock.js';

export interface Phase {
  readonly host: string;
  readonly phase: string;
  readonly ms: number;
}

export interface Sighting {
  readonly at: number;
  readonly phase: string;
}

/** Prints the command lines of PostgreSQL's processes, whenever they have changed. It forks nothing, so it costs little. */
const WATCHER = String.raw`$| = 1;
  while (1) {
    my $now = join '|', grep { /^(\S*\/)?(postgres|pg_rewind|pg_basebackup|pgbackrest)\b/ && !/ (app|postgres) \S+[)\]] / }
      map { local $/; my $file; open($file, '<', $_) ? <$file> =~ tr/\0\n/  /r : () } glob '/proc/[0-9]*/cmdline';
    print "$now\n" if !defined $last || $now ne $last;
    $last = $now;
    select undef, undef, undef, 0.2;
  }`;

/** The first match names the phase. */
const PHASES: readonly (readonly [RegExp, string])[] = [
  [/postgres --single/, 'crash recovery'],
  [/pg_rewind /, 'pg_rewind'],
  [/pg_basebackup /, 'pg_basebackup'],
  [/pgbackrest [^|]*\brestore\b/, 'restore'],
  [/checkpointer performing shutdown/, 'stop'],
  [/walreceiver +streaming/, 'runs'],
  [/startup +(recovering|waiting)/, 'replay'],
  // The startup process syncs the data directory before it opens the first WAL file.
  [/: startup\b/, 'sync'],
  [/walwriter/, 'runs'],
  [/postgres/, 'start or stop'],
];

export function phaseOf(commandLines: string): string {
  return PHASES.find(([pattern]) => pattern.test(commandLines))?.[1] ?? 'no server';
}

/** Joins neighbours with the same phase. Each lasts until the next one begins. */
export function spansOf(
  sightings: readonly Sighting[],
  end: number,
): { phase: string; from: number; to: number }[] {
  const changes = sightings.filter(({ phase }, index) => phase !== sightings[index - 1]?.phase);
  return changes.map(({ phase, at }, index) => ({ phase, from: at, to: changes[index + 1]?.at ?? end }));
}

export function phasesOf(host: string, sightings: readonly Sighting[], end: number): Phase[] {
  return spansOf(sightings, end).map(({ phase, from, to }) => ({ host, phase, ms: Math.round(to - from) }));
}

/** @returns the phases of these hosts during `work` */
export async function watchPhases(
  playground: Playground,
  hosts: readonly string[],
  work: () => Promise<unknown>,
): Promise<Phase[]> {
  const watches = await Promise.all(
    hosts.map(async (host) => {
      const child = await playground.spawn(host, ['perl', '-e', WATCHER]);
      const sightings: Sighting[] = [];
      if (child.stdout)
        onLine(child.stdout, (line) => sightings.push({ at: machineClock(), phase: phaseOf(line) }));
      return { host, child, sightings };
    }),
  );
  await work().finally(() => watches.forEach(({ child }) => child.kill()));
  const end = machineClock();
  return watches.flatMap(({ host, sightings }) => phasesOf(host, sightings, end));
}
