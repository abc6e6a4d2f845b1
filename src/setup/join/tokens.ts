import { randomBytes, sign, timingSafeEqual, verify } from 'node:crypto';
import { mkdir, readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { hasCode, PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { writeDurably } from '../../util/files/durable-write.js';
import { removeFile } from '../../util/files/folders.js';
import { unlessThrown } from '../../util/outcomes.js';
import { fingerprintOf } from '../certificates/certificates.js';
import { parseStored, withFormat } from '../stored-file.js';
import { hashOf } from './app-names.js';

/**
 * A token lets a host join the cluster (`pgcm join`). It consists of an id, a secret and a fingerprint. These
 * constants are the lengths of the three parts.
 */
const ID_BYTES = 8;
const SECRET_BYTES = 16;
const FINGERPRINT_BYTES = 16;

export const TOKEN_LIFETIME: Milliseconds = 3_600_000;

/** A decoded token. */
export interface Token {
  readonly id: string;
  readonly secret: string;
  /** The fingerprint of the cluster's CA certificate. The joining host uses the fingerprint to verify the server. */
  readonly fingerprint: Buffer;
}

export type TokenKind = 'database' | 'app';

export interface Applicant {
  readonly kind: TokenKind;
  /** Used to recognise a host that retries `pgcm join`. */
  readonly publicKey: string;
  /** From `proofOf`. Release 0.7.0 sends none. */
  readonly proof?: string | undefined;
}

const claimOf = (id: string): Buffer => Buffer.from(`pgcm join ${id}`);

/** Shows that the sender has the private key. The public key alone proves nothing, because the host's certificate has it. */
export const proofOf = ({ id }: Pick<Token, 'id'>, privateKey: string): string =>
  sign('sha256', claimOf(id), privateKey).toString('base64');

const ownsKey = (id: string, { publicKey, proof = '' }: Applicant): boolean =>
  unlessThrown(() => verify('sha256', claimOf(id), publicKey, Buffer.from(proof, 'base64'))) === true;

/** The shell's `echo` starts no process, so no argument list has the token. That also holds with sudo before `pgcm`. */
export const withToken = (token: string, command: string): string =>
  `echo ${token} | ${command} --token-file /dev/stdin`;

/** @param serves the roles that the token lets a host serve, if it names any */
type Admit = (hasUsedToken: boolean, serves: readonly string[] | undefined) => Promise<void>;

/** A host stores this data for each token that it creates. */
const stored = z.looseObject({
  /** The SHA-256 of the secret. */
  hash: z.string(),
  /** An `app` token admits only application hosts. A `database` token admits both kinds. */
  kind: z.enum(['database', 'app']),
  until: z.number(),
  /** How many hosts may join. */
  hosts: z.number(),
  /** The roles that these hosts may serve. Without it, the ordinary ones. */
  serves: z.array(z.string()).readonly().optional(),
  /** The public key hashes of all hosts that have joined. A host that proves its key is counted only once. */
  joined: z.array(z.string()),
});

type Stored = z.infer<typeof stored>;

const TOKEN_LENGTH = Math.ceil(((ID_BYTES + SECRET_BYTES + FINGERPRINT_BYTES) * 8) / 6);

/** From the surest place to the least sure: the start of the text, after the flag or `echo`, and any word. */
const PLACES = [/^[\w-]+/g, /(?<=(?:--token|\becho)[\s="'\\]+)[\w-]+/g, /\w[\w-]+/g];

/**
 * Finds the token in a text, such as the command that `pgcm token` prints. Comments do not count.
 * @throws PgcmError with the code `usage` if there is none, or if it is not clear which one is meant
 */
export function parseToken(text: string): Token {
  const plain = text.replace(/^[ \t]*#.*|\p{Cf}/gmu, '');
  const [token, other] = new Set(
    PLACES.map((place) => (plain.match(place) ?? []).filter(({ length }) => length === TOKEN_LENGTH)).find(
      ({ length }) => length > 0,
    ),
  );
  if (other !== undefined)
    throw new PgcmError('usage', 'there are several tokens. Keep only the line for this kind of host');
  if (token === undefined) {
    throw new PgcmError(
      'usage',
      'this is not a complete token. For a new token, run on a database host: pgcm token',
    );
  }
  const bytes = Buffer.from(token, 'base64url');
  return {
    id: bytes.subarray(0, ID_BYTES).toString('hex'),
    secret: bytes.subarray(ID_BYTES, ID_BYTES + SECRET_BYTES).toString('hex'),
    fingerprint: bytes.subarray(ID_BYTES + SECRET_BYTES),
  };
}

export const isFrom = ({ fingerprint }: Token, authority: string): boolean =>
  timingSafeEqual(fingerprintOf(authority).subarray(0, FINGERPRINT_BYTES), fingerprint);

/** The tokens that were created on this host. Each token is a file. */
export class Tokens {
  readonly #folder: string;
  /** Serialises calls to `use()`, because each call reads and rewrites the token's file. */
  #lastUse: Promise<unknown> = Promise.resolve();

  constructor(folder: string) {
    this.#folder = folder;
  }

  /** Creates a token, and returns it as a string. `authority` is the cluster's CA certificate. */
  async create(
    authority: string,
    { kind, hosts, serves }: Pick<Stored, 'kind' | 'hosts' | 'serves'>,
    now: number,
  ): Promise<string> {
    await this.#removeExpired(now);
    const [id, secret] = [randomBytes(ID_BYTES), randomBytes(SECRET_BYTES)];
    // A token must not begin with a hyphen, because it would look like a command-line option. Clearing the first bit
    // makes the base64url encoding begin with a letter.
    id.writeUInt8(id.readUInt8() & 0x7f);
    const token = {
      hash: hashOf(secret.toString('hex')),
      kind,
      hosts,
      serves,
      until: now + TOKEN_LIFETIME,
      joined: [],
    };
    await this.#write(id.toString('hex'), token);
    return Buffer.concat([id, secret, fingerprintOf(authority).subarray(0, FINGERPRINT_BYTES)]).toString(
      'base64url',
    );
  }

  /**
   * Validates the token, and records that the joining host has used it.
   * @param admit runs if the token is valid. If it throws, the host does not count as one of the token's hosts.
   * @throws PgcmError with the code `forbidden` if the token is rejected
   */
  use(
    token: Pick<Token, 'id' | 'secret'>,
    host: Applicant,
    now: number,
    admit: Admit = () => Promise.resolve(),
  ): Promise<void> {
    const admitted = this.#lastUse.then(() => this.#use(token, host, now, admit));
    this.#lastUse = admitted.catch(() => undefined);
    return admitted;
  }

  async #use(
    { id, secret }: Pick<Token, 'id' | 'secret'>,
    host: Applicant,
    now: number,
    admit: Admit,
  ): Promise<void> {
    const token = await this.#read(id);
    const isRight =
      token !== undefined &&
      timingSafeEqual(Buffer.from(token.hash, 'hex'), Buffer.from(hashOf(secret), 'hex'));
    // A wrong token and an expired token get the same error, so that an attacker learns nothing.
    if (!isRight || now > token.until)
      throw forbidden('this token is wrong, or it has expired (tokens are valid for an hour)');
    if (token.kind === 'app' && host.kind === 'database')
      throw forbidden('this token is only for application hosts');
    const key = hashOf(host.publicKey);
    const isKnown = token.joined.includes(key);
    if (isKnown && ownsKey(id, host)) return admit(true, token.serves);
    if (token.joined.length >= token.hosts) {
      const joined = token.hosts === 1 ? 'a host has' : `${token.hosts} hosts have`;
      throw forbidden(`${joined} joined with this token, and it allows no more`);
    }
    await admit(isKnown, token.serves);
    await this.#write(id, { ...token, joined: [...token.joined, key] });
  }

  async #read(id: string): Promise<Stored | undefined> {
    if (!/^[0-9a-f]+$/.test(id)) return undefined;
    const file = join(this.#folder, id);
    const text = await readFile(file, 'utf8').catch(() => undefined);
    return text === undefined ? undefined : parseStored(stored, text, file);
  }

  async #write(id: string, token: Stored): Promise<void> {
    await mkdir(this.#folder, { recursive: true, mode: 0o700 });
    await writeDurably(join(this.#folder, id), JSON.stringify(withFormat(token)));
  }

  async #removeExpired(now: number): Promise<void> {
    for (const id of await readdir(this.#folder).catch(() => [])) {
      try {
        const token = await this.#read(id);
        if (token === undefined || now > token.until) await removeFile(join(this.#folder, id));
      } catch (error) {
        // A token of a newer pgcm stays.
        if (!hasCode(error, 'unsupported')) throw error;
      }
    }
  }
}

function forbidden(why: string): PgcmError {
  return new PgcmError('forbidden', `${why}. For a new token, run on a database host: pgcm token`);
}
