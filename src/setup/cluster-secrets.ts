import { randomBytes } from 'node:crypto';
import { z } from 'zod';

const password = z.string().regex(/^[0-9a-f]{48}$/);

/**
 * The settings and passwords that the hosts of a cluster share. A new database host receives all of them during `pgcm
 * join`. An application host gets only `passwords.proxy` and `passwords.app`.
 */
export const clusterSecrets = z.object({
  /** The major version of PostgreSQL. */
  postgres: z.string().regex(/^\d+$/),
  /** PostgreSQL's paths and port. They are the same on every database host. */
  place: z.object({
    dataDirectory: z.string().startsWith('/'),
    /** The path of postgresql.conf, or an empty string if the file is in the data directory. */
    configFile: z.string(),
    port: z.number().int(),
  }),
  passwords: z.object({
    /** The password of the role `replicator`. Members connect to each other with this role. */
    standby: password,
    /** The password of the role `pgcm_proxy`. `pgcm proxy` probes the primary with this role. */
    proxy: password,
    /** The password of the role `app`. Applications connect with this role. */
    app: password,
  }),
});

export type ClusterSecrets = z.infer<typeof clusterSecrets>;

export const newPassword = (): string => randomBytes(24).toString('hex');

export type Place = ClusterSecrets['place'];

export function newSecrets(postgres: string, place: Place): ClusterSecrets {
  return { postgres, place, passwords: { standby: newPassword(), proxy: newPassword(), app: newPassword() } };
}
