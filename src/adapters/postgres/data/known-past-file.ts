import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { z } from 'zod';
import type { Adoption } from '../../../domain/replication/entitlement.js';
import { adoptionsFor, type KnownPast } from '../../../domain/replication/known-past.js';
import { statePath } from '../../../util/files/state-paths.js';
import { asJson, readState } from '../../../util/files/state-reader.js';
import { exists } from '../disk/layout.js';
import { makeFolder, replaceDurably } from '../files.js';
import type { ServerOptions } from '../options.js';

type Place = Pick<ServerOptions, 'stateDirectory' | 'dataDirectory'>;

const knownPast = z.object({
  system: z.string(),
  timeline: z.int(),
  target: z.int().optional(),
  adoptions: z.array(z.object({ id: z.string(), since: z.int() })).readonly(),
  counter: z.int().optional(),
  claim: z.object({ member: z.string(), timeline: z.int(), counter: z.int() }).optional(),
  highest: z.int().optional(),
  primary: z.string().optional(),
  beyond: z.enum(['reached', 'promoted']).optional(),
});

export function readKnownPast({ stateDirectory }: Place): Promise<KnownPast | undefined> {
  return readState(statePath(stateDirectory, 'known-past.json'), 'known-past.json', asJson(knownPast));
}

export async function writeKnownPast({ stateDirectory }: Place, past: KnownPast): Promise<void> {
  await makeFolder(stateDirectory);
  await replaceDurably(statePath(stateDirectory, 'known-past.json'), `${JSON.stringify(past)}\n`);
}

/** pgcm puts this file back after each of its own promotions. */
export const hasStandbySignal = ({ dataDirectory }: Place): Promise<boolean> =>
  exists(join(dataDirectory, 'standby.signal'));

/** For data that may have run without pgcm. Without a note, only a promotion of this very data can be seen. */
export async function pastOfData(place: Place, system: string, timeline: number): Promise<KnownPast> {
  const known = await readKnownPast(place);
  if (known?.system === system) return known;
  const isPromoted = timeline > 1 && !(await hasStandbySignal(place));
  return { system, timeline: isPromoted ? timeline - 1 : timeline, adoptions: [] };
}

/** The record's `adoptions` if the cluster goes on with this data. */
export async function adoptionsOfData(
  place: Place,
  system: string,
  timeline: number,
): Promise<readonly Adoption[]> {
  return adoptionsFor(await pastOfData(place, system, timeline), timeline, randomBytes(4).toString('hex'));
}
