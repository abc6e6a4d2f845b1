import { z } from 'zod';
import { clusterSecrets } from './cluster-secrets.js';

const pem = z.string().max(10_000).startsWith('-----BEGIN ');
const name = z.string().regex(/^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/);
const version = z.string().regex(/^[\d.]+$/);
/** The client URLs of etcd. Empty if the cluster uses an external etcd, which pgcm did not create. */
const endpoints = z.array(z.string().regex(/^https:\/\/[\d.]+:\d+$/)).readonly();

/** The request that a new host sends to `/join`. */
export const joinRequest = z.discriminatedUnion('kind', [
  z.object({
    kind: z.literal('database'),
    ...{ id: z.string(), secret: z.string(), name, publicKey: pem },
    /** The major versions of PostgreSQL that are installed on the new host. */
    postgres: z.array(version),
    etcd: version,
  }),
  z.object({ kind: z.literal('app'), id: z.string(), secret: z.string(), name, publicKey: pem }),
]);

export type JoinRequest = z.infer<typeof joinRequest>;

/**
 * The answer to a new database host. It includes the private key of the CA (`authorityKey`). The host needs this key to
 * sign its own certificate, and to let other hosts join later.
 */
export const databaseAnswer = z.object({
  authority: pem,
  authorityKey: pem,
  secrets: clusterSecrets,
  /** The names and contents of the PostgreSQL configuration files that are outside the data directory. */
  files: z.record(z.string().regex(/^[\w-][\w.-]*(\/[\w-][\w.-]*)?$/), z.string()),
  endpoints,
});

export type DatabaseAnswer = z.infer<typeof databaseAnswer>;

export const appAnswer = z.object({
  authority: pem,
  certificate: pem,
  /** The port of PostgreSQL. */
  port: z.number().int(),
  passwords: clusterSecrets.shape.passwords.omit({ standby: true }),
  endpoints,
});

export type AppAnswer = z.infer<typeof appAnswer>;

/**
 * An application host sends this request to `/renew` to get a new certificate. The host authenticates with its current
 * certificate.
 */
export const renewRequest = z.object({ publicKey: pem });

export const renewAnswer = z.object({ certificate: pem, endpoints });

export const refusal = z.object({ error: z.string().max(2_000) });
