import { createHash, createHmac, pbkdf2, randomBytes } from 'node:crypto';
import { promisify } from 'node:util';
import { isPlaceholder } from '../login/placeholders.js';
import { CarryObstacle } from '../obstacle.js';
import { frame, int32, stringAt, stringsIn } from './frames.js';

const [OK, CLEARTEXT, MD5, SASL, SASL_CONTINUE, SASL_FINAL] = [0, 3, 5, 10, 11, 12];
const MECHANISM = 'SCRAM-SHA-256';

const bytes = (text: string): Buffer => Buffer.from(text, 'latin1');
const hmac = (key: Buffer, text: string): Buffer => createHmac('sha256', key).update(bytes(text)).digest();
const sha256 = (data: Buffer): Buffer => createHash('sha256').update(data).digest();
const md5 = (data: Buffer): string => createHash('md5').update(data).digest('hex');
const xor = (one: Buffer, other: Buffer): Buffer => Buffer.from(one.map((b, at) => b ^ (other[at] ?? 0)));
const md5Answer = (hash: string, salt: Buffer): string => `md5${md5(Buffer.concat([bytes(hash), salt]))}`;

export const needsAnswer = (request: Buffer): boolean => ![OK, SASL_FINAL].includes(request.readInt32BE());

/** Gets the body of each authentication request, and returns the answer, if one is due. @throws CarryObstacle */
export type Authenticator = (request: Buffer) => Buffer | undefined;

/**
 * A session's first login, which PgBouncer makes through the relay. Together with the role's entry in PgBouncer's list
 * of users, it yields the key for another one. So the relay can log in only where a client has proved its password.
 */
export class FirstLogin {
  /** The message with which the session's backends log in. */
  startup: Buffer;
  readonly parameters = new Map<string, string>();
  readonly #requests: Buffer[] = [];
  readonly #answers: Buffer[] = [];

  constructor(startup: Buffer) {
    this.startup = startup;
    const words = stringsIn(startup.subarray(8));
    for (let at = 0; words[at]; at += 2) this.parameters.set(words[at] ?? '', words[at + 1] ?? '');
  }

  get user(): string {
    return this.parameters.get('user') ?? '';
  }

  get database(): string {
    return this.parameters.get('database') ?? this.user;
  }

  /** How far PgBouncer has come with its proof. */
  get progress(): 'none' | 'begun' | 'done' {
    const method = this.#requests[0]?.readInt32BE();
    if (method === undefined) return 'none';
    return method === OK || this.#answers.length >= (method === SASL ? 2 : 1) ? 'done' : 'begun';
  }

  /** PgBouncer's startup message with further settings. Of two values for one setting, PostgreSQL takes the last. */
  startupWith(settings: readonly (readonly [string, string])[]): Buffer {
    const own = [...this.parameters].filter(([, value]) => !isPlaceholder(value));
    return frame('', this.startup.subarray(4, 8), ...own.flat(), ...settings.flat(), '');
  }

  asked(body: Buffer): void {
    if (this.#requests.length < 2) this.#requests.push(Buffer.from(body));
  }

  answered(body: Buffer): void {
    if (this.#answers.length < 2) this.#answers.push(Buffer.from(body));
  }

  /**
   * @param secret the role's password, md5 hash or SCRAM verifier
   * @throws CarryObstacle if that is not what the first login has used
   */
  async again(secret: string | undefined): Promise<Authenticator> {
    const method = this.#requests[0]?.readInt32BE();
    const answer = await this.#answerer(method, secret);
    return (request) => {
      const code = request.readInt32BE();
      if (code === method || code === OK || (method === SASL && code > SASL)) return answer(request);
      throw new CarryObstacle('login', 'another method');
    };
  }

  async #answerer(method: number | undefined, secret: string | undefined): Promise<Authenticator> {
    const [request = int32(OK), serverFirst = int32(OK)] = this.#requests;
    const [first = bytes(''), final = bytes('')] = this.#answers;
    if (method === OK) return () => undefined;
    if (method === CLEARTEXT) return (asked) => (asked.readInt32BE() === OK ? undefined : frame('p', first));
    if (secret === undefined) throw new CarryObstacle('login', 'not in the list of users');
    if (method === SASL) {
      const clientFirst = first.toString('latin1', MECHANISM.length + 5).replace(/^[ny],,/, '');
      return scram(await scramKeys(secret, clientFirst, serverFirst.toString('latin1', 4), String(final)));
    }
    if (method !== MD5) throw new CarryObstacle('login', 'another method');
    const hash = /^md5([0-9a-f]{32})$/.exec(secret)?.[1] ?? md5(bytes(secret + this.user));
    if (md5Answer(hash, request.subarray(4)) !== stringAt(first, 0))
      throw new CarryObstacle('login', 'password');
    return (asked) =>
      asked.readInt32BE() === OK ? undefined : frame('p', md5Answer(hash, asked.subarray(4)));
  }
}

interface ScramKeys {
  readonly client: Buffer;
  readonly server: Buffer;
}

/** In RFC 5802, the proof is ClientKey XOR HMAC(StoredKey, the exchange). A verifier has StoredKey. */
async function scramKeys(
  secret: string,
  first: string,
  challenge: string,
  final: string,
): Promise<ScramKeys> {
  const [withoutProof, proof = ''] = final.split(',p=');
  const verifier = /^SCRAM-SHA-256\$\d+:[^$]+\$([^:]+):(.+)$/.exec(secret)?.slice(1);
  let [stored, server]: Buffer[] = verifier?.map((key) => Buffer.from(key, 'base64')) ?? [];
  if (stored === undefined || server === undefined) {
    const [, salt = '', rounds] = /,s=([^,]+),i=(\d+)/.exec(challenge) ?? [];
    const text = bytes(secret).toString().normalize('NFKC');
    const salted = await promisify(pbkdf2)(text, Buffer.from(salt, 'base64'), Number(rounds), 32, 'sha256');
    [stored, server] = [sha256(hmac(salted, 'Client Key')), hmac(salted, 'Server Key')];
  }
  const client = xor(
    Buffer.from(proof, 'base64'),
    hmac(stored, `${first},${challenge},${withoutProof ?? ''}`),
  );
  if (!sha256(client).equals(stored)) throw new CarryObstacle('login', 'password');
  return { client, server };
}

function scram(keys: ScramKeys): Authenticator {
  const nonce = randomBytes(18).toString('base64');
  let signature: string | undefined;
  let isProven = false;
  return (request) => {
    const [code, text] = [request.readInt32BE(), request.toString('latin1', 4)];
    const hello = bytes(`n,,n=,r=${nonce}`);
    if (code === SASL) return frame('p', MECHANISM, int32(hello.length), hello);
    if (code === SASL_CONTINUE && text.startsWith(`r=${nonce}`)) {
      const final = `c=biws,${text.slice(0, text.indexOf(','))}`;
      const exchange = `n=,r=${nonce},${text},${final}`;
      signature = `v=${hmac(keys.server, exchange).toString('base64')}`;
      const proof = xor(keys.client, hmac(sha256(keys.client), exchange));
      return frame('p', bytes(`${final},p=${proof.toString('base64')}`));
    }
    isProven ||= code === SASL_FINAL && text === signature;
    if (!isProven) throw new CarryObstacle('login', 'the server does not know the password');
    return undefined;
  };
}
