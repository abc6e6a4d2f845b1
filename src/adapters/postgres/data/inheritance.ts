import { z } from 'zod';
import { statePath } from '../../../util/files/state-paths.js';
import { asJson, readState } from '../../../util/files/state-reader.js';

const word = z.string().regex(/^[\w-]+$/);

/** See `BouncerAccess`. */
export const bouncerAccess = z.object({
  authType: word.optional(),
  tlsMode: word.optional(),
  isLocal: z.boolean().optional(),
  rules: z.string().optional(),
});

/**
 * What a restored first member has got from the old cluster, besides its data. `pgcm create --from-backup` stores it
 * for `pgcm init`, and for a second run after an interruption.
 */
export const inheritance = z.object({
  /** Omitted if the old cluster had the default. */
  syncMode: z.enum(['async', 'strict']).optional(),
  syncStandbys: z.number().int().min(1).optional(),
  bouncer: bouncerAccess.optional(),
  /** See `Spec.pools`. Releases up to 0.6.0 do not record them. */
  pools: z.record(z.string(), z.string()).optional(),
  /** The last `LOGIN_HASH` of pgcm's roles, by name. Releases up to 0.4.0 do not record them. */
  hashes: z.record(z.string(), z.string()).optional(),
  /** See `HostLists`. */
  hostLists: z
    .array(z.object({ host: z.string(), serves: z.array(z.string()).readonly() }))
    .readonly()
    .optional(),
  isClone: z.boolean().optional(),
  /** A follower has taken over without its repository, so backups are off. */
  lacksRepository: z.boolean().optional(),
  /** What the administrator must know. */
  notes: z.array(z.string()).default([]),
});

export type Inheritance = z.infer<typeof inheritance>;

export const inheritanceFile = (stateDirectory: string): string =>
  statePath(stateDirectory, 'inheritance.json');

export async function readInheritance({ stateDirectory }: { stateDirectory: string }): Promise<Inheritance> {
  return (
    (await readState(inheritanceFile(stateDirectory), 'inheritance.json', asJson(inheritance))) ?? {
      notes: [],
    }
  );
}
