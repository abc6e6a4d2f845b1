import { z } from 'zod';
import { clusterSecrets } from '../certificates/cluster-secrets.js';
import { scramHashText } from '../../adapters/etcd/stores/hosts/login-store.js';
import { unlessThrown } from '../../util/outcomes.js';

const pem = z.string().max(10_000).startsWith('-----BEGIN ');
const name = z.string().regex(/^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/);
const version = z.string().regex(/^[\d.]+$/);
/** The client URLs of etcd. Empty if the cluster uses an external etcd, which pgcm did not create. */
const endpoints = z.array(z.string().regex(/^https:\/\/([\d.]+|\[[\da-f:]+\]):\d+$/)).readonly();
/** The option `etcd-namespace` of the cluster. */
const namespace = z.string().max(1_000);

/** Release 0.6.0 and earlier omit this, and need the shared login of PostgreSQL. */
const takesOwnRole = z.boolean().optional();

/** See `proofOf`. */
const proof = z.string().optional();

/** The request that a new host sends to `/join`. */
export const joinRequest = z.discriminatedUnion('kind', [
  z.object({
    kind: z.literal('database'),
    id: z.string(),
    secret: z.string(),
    name,
    publicKey: pem,
    proof,
    /** The major versions of PostgreSQL that are installed on the new host. */
    postgres: z.array(version),
    etcd: version,
    /** Release 0.6.0 sends `tree` only if this is set. */
    wantsTree: z.boolean().optional(),
    /** A witness runs only etcd. As a member of etcd, it has the rights of a database host. */
    isWitness: z.boolean().optional(),
    takesOwnRole,
  }),
  z.object({
    kind: z.literal('app'),
    id: z.string(),
    secret: z.string(),
    name,
    publicKey: pem,
    proof,
    takesOwnRole,
  }),
]);

export type JoinRequest = z.infer<typeof joinRequest>;

/** A path below the folder of postgresql.conf. */
const innerPath = z
  .string()
  .refine((path) => path.split('/').every((part) => !['', '.', '..'].includes(part) && !part.includes('\0')));

/** With `target`, the original is a link that leaves the folder. If the new host lacks that target, it gets a copy. */
const copied = { path: innerPath, mode: z.number().int().min(0).max(0o777), target: z.string().optional() };

const configEntry = z.discriminatedUnion('kind', [
  z.object({ kind: z.literal('file'), ...copied, /** In base64. */ content: z.string() }),
  z.object({ kind: z.literal('folder'), ...copied }),
  z.object({ kind: z.literal('link'), path: innerPath, target: z.string() }),
]);

export type ConfigEntry = z.infer<typeof configEntry>;

const configTree = z.object({
  /** A folder comes before its content. */
  entries: z.array(configEntry),
  /** The absolute paths of further files that PostgreSQL needs. They are not copied. */
  elsewhere: z.array(z.string()),
});

export type ConfigTree = z.infer<typeof configTree>;

/**
 * The answer to a new database host. It includes the private key of the CA (`authorityKey`). The host needs this key to
 * sign its own certificate, and to let other hosts join later.
 */
export const databaseAnswer = z.object({
  authority: pem,
  authorityKey: pem,
  secrets: clusterSecrets,
  /** PostgreSQL's configuration, if it is outside the data directory. Release 0.6.0 sends a witness none. */
  tree: configTree.optional(),
  endpoints,
  namespace,
});

export type DatabaseAnswer = z.infer<typeof databaseAnswer>;

export const appAnswer = z.object({
  authority: pem,
  certificate: pem,
  /** The port of PostgreSQL. */
  port: z.number().int(),
  /** `app` only if the host serves that role. `proxy` only from release 0.6.0 or earlier. */
  passwords: clusterSecrets.shape.passwords.omit({ standby: true }).partial(),
  replicaFallback: clusterSecrets.shape.replicaFallback,
  delayPackets: clusterSecrets.shape.delayPackets,
  endpoints,
  namespace,
});

export type AppAnswer = z.infer<typeof appAnswer>;

/**
 * An application host sends this request to `/renew` to get a new certificate. The host authenticates with its current
 * certificate.
 */
export const renewRequest = z.object({ publicKey: pem });

export const renewAnswer = z.object({ certificate: pem, endpoints });

/** An application host sends this request to `/login`, with its certificate. The answer is the record of its role. */
export const loginRequest = z.object({
  hash: scramHashText.optional(),
  state: z.enum(['own', 'left']).optional(),
});

export const refusal = z.object({ error: z.string().max(2_000) });

/** Returns undefined if the text is not JSON. */
export const jsonIn = (text: string): unknown => unlessThrown((): unknown => JSON.parse(text));
