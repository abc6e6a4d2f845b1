import { z } from 'zod';
import { bouncerAccess } from '../../adapters/postgres/data/inheritance.js';
import { configFileInUse } from '../../adapters/postgres/settings/moved-file.js';
import { newPassword } from '../../util/crypto/scram.js';
import { places } from '../places.js';
import { parseStored, withFormat } from '../stored-file.js';
import { onlyJoinService, type System } from '../system.js';

const password = z.string().regex(/^[0-9a-f]{48}$/);

/**
 * The settings and passwords that the hosts of a cluster share. A new database host receives all of them during `pgcm
 * join`. An application host gets at most `passwords.app`.
 */
export const clusterSecrets = z.looseObject({
  /** The major version of PostgreSQL. */
  postgres: z.string().regex(/^\d+$/),
  /** PostgreSQL's paths and port. They are the same on every database host. */
  place: z.looseObject({
    dataDirectory: z.string().startsWith('/'),
    /** The path of postgresql.conf, or an empty string if the file is in the data directory. */
    configFile: z.string(),
    port: z.number().int(),
    /** Only for a data directory that was chosen in `pgcm init`: the mount point of its file system on that host. */
    volume: z.string().startsWith('/').optional(),
    /** The folder of the socket, unless it is /var/run/postgresql. */
    socketDir: z.string().startsWith('/').optional(),
    /** Folders that PostgreSQL needs, but does not create. Debian's service creates them before each start. */
    folders: z.array(z.string().startsWith('/')).readonly().optional(),
  }),
  /** Only if `pgcm init` has taken over an existing server. Earlier releases did not note this. */
  takeover: z
    .looseObject({
      /** The role of the standbys. It is not `replicator` if the server already had a role with that name. */
      standbyUser: z.string().regex(/^\w+$/),
      /** Whether pgcm creates the role and the database `app`. */
      createsApp: z.boolean(),
      /** Whether the role `pgcm` is the site's own, which its application hosts use. It keeps its rules, and is never dropped. */
      sharesRole: z.boolean().optional(),
      /** The values that postgresql.auto.conf had for the settings that pgcm overrides. */
      settings: z.record(z.string(), z.string()),
    })
    .optional(),
  /** Only after `pgcm init --from-backup`: the restrictions with which the template of a new database host begins. */
  bouncer: bouncerAccess.optional(),
  /** The option replica-fallback of each new host. The clusters of earlier releases lack it. */
  replicaFallback: z.enum(['none', 'primary']).optional(),
  /** The same for the option delay-packets. */
  delayPackets: z.boolean().optional(),
  passwords: z.looseObject({
    /** The password of the role `replicator`. Members connect to each other with this role. */
    standby: password,
    /** The password of `pgcm_proxy`, in a cluster of release 0.6.0 or earlier, until each host has its own role. */
    proxy: password,
    /** The password of the role `app`. Applications connect with this role. */
    app: password,
  }),
});

export type ClusterSecrets = z.infer<typeof clusterSecrets>;

/**
 * Returns undefined if this is not a database host.
 * @throws PgcmError `unsupported` if a newer pgcm has stored the secrets
 */
export async function readSecrets(system: Pick<System, 'read'>): Promise<ClusterSecrets | undefined> {
  const stored = await storedSecrets(system);
  if (stored === undefined) return undefined;
  const { place } = stored;
  return { ...stored, place: { ...place, configFile: configFileInUse(place.configFile, places.state) } };
}

/** Like `readSecrets`, but may name a postgresql.conf that a major upgrade has just moved. */
export async function storedSecrets(system: Pick<System, 'read'>): Promise<ClusterSecrets | undefined> {
  const text = await system.read(places.secrets);
  return text === undefined ? undefined : parseStored(clusterSecrets, text, places.secrets);
}

/** @throws PgcmError `unsupported` if the new or the stored secrets have a newer format */
export async function writeSecrets(
  system: Pick<System, 'read' | 'write'>,
  secrets: ClusterSecrets,
): Promise<void> {
  await readSecrets(system);
  const text = `${JSON.stringify(withFormat(secrets), undefined, 2)}\n`;
  parseStored(clusterSecrets, text, 'the secrets of the cluster');
  await system.write(places.secrets, text, onlyJoinService);
}

export { newPassword };

export type Place = ClusterSecrets['place'];

export type Takeover = NonNullable<ClusterSecrets['takeover']>;

export const standbyUserOf = ({ takeover }: ClusterSecrets): string => takeover?.standbyUser ?? 'replicator';

export function newSecrets(postgres: string, place: Place): ClusterSecrets {
  return {
    postgres,
    place,
    replicaFallback: 'primary',
    delayPackets: true,
    passwords: { standby: newPassword(), proxy: newPassword(), app: newPassword() },
  };
}
