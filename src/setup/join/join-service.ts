import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer, type Server } from 'node:https';
import { hostname } from 'node:os';
import { TLSSocket } from 'node:tls';
import type { z } from 'zod';
import { describeError, PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { EtcdAdmin } from '../../adapters/etcd/admin.js';
import { enrolHost } from './enrolment.js';
import { appIdentity, isAppIdentity, keyHash } from './app-names.js';
import { sign, type Authority } from '../certificates/certificates.js';
import type { ClusterSecrets } from '../certificates/cluster-secrets.js';
import { readConfigTree } from './join-files.js';
import {
  joinRequest,
  jsonIn,
  loginRequest,
  renewRequest,
  type AppAnswer,
  type ConfigTree,
  type DatabaseAnswer,
  type JoinRequest,
} from './join-protocol.js';
import { hostStore, isRemovedApp, coordinationOf, type EtcdAccess } from '../programs/roster.js';
import type { Tokens } from './tokens.js';
import { howToUpdate, numberOf } from '../../domain/checks/versions.js';
import { jobInWay, jobsIn } from '../../domain/operations/jobs.js';
import { operationKeys } from '../../adapters/etcd/stores/keys.js';
import { SEALED } from '../../domain/operations/spec-secrets.js';
import { EtcdLoginStore } from '../../adapters/etcd/stores/hosts/login-store.js';
import { isServed } from '../../domain/cluster/host-logins.js';
import { tooOld } from '../../util/version.js';
import { grantWish, setServed, type LoginOwner, type LoginWish } from '../roles/logins.js';
import { platform } from '../../util/this-platform.js';
import { howToInstallPostgres } from '../../domain/platform/platforms.js';

export interface JoinServiceOptions extends EtcdAccess {
  readonly authority: Authority;
  /** The certificate of this host. */
  readonly cert: string;
  readonly key: string;
  readonly secrets: ClusterSecrets;
  /** The version of etcd on this host. */
  readonly etcdVersion: string;
  /** The option `etcd-namespace`. */
  readonly namespace: string;
  readonly tokens: Tokens;
  /** Writes one line to the log. */
  readonly say: (text: string) => void;
}

/** The timeout for receiving a request. Requests are small, and a slow or idle client must not tie up the service. */
const REQUEST_LIMIT: Milliseconds = 10_000;
const MOST_CONNECTIONS = 50;
const LARGEST_BODY = 20_000;

/** Creates the HTTPS server that admits new hosts to the cluster. The caller has to call `listen` on it. */
export function joinService(options: JoinServiceOptions, signal: AbortSignal): Server {
  const { authority, cert, key, say } = options;
  const limits = {
    requestTimeout: REQUEST_LIMIT,
    headersTimeout: REQUEST_LIMIT,
    handshakeTimeout: REQUEST_LIMIT,
  };
  // Send the CA certificate as part of the certificate chain, because a new host does not have it yet.
  const tls = { cert: `${cert}\n${authority.cert}`, key, ca: authority.cert, requestCert: true };
  const server = createServer({ ...tls, ...limits, rejectUnauthorized: false }, (request, response) => {
    const from = addressOf(request);
    answer(options, request, signal).then(
      ({ text, body }) => {
        say(`${from}: ${text}`);
        reply(response, 200, body);
      },
      (error: unknown) => {
        say(`${from}: refused: ${describeError(error)}`);
        // Send the client only `forbidden` and `refused` errors. Other errors could leak details about this host.
        const isForClient =
          error instanceof PgcmError && (error.code === 'forbidden' || error.code === 'refused');
        const told = isForClient
          ? error.message
          : `${hostname()} could not answer. Look at its log: journalctl --unit pgcm-join`;
        reply(response, isForClient ? 403 : 500, { error: told });
      },
    );
  });
  server.maxConnections = MOST_CONNECTIONS;
  return server;
}

function addressOf({ socket }: IncomingMessage): string {
  return socket.remoteAddress?.replace(/^::ffff:/, '') ?? 'an unknown address';
}

interface Answer {
  /** The line to write to the log. */
  readonly text: string;
  readonly body: object;
}

async function answer(
  options: JoinServiceOptions,
  request: IncomingMessage,
  signal: AbortSignal,
): Promise<Answer> {
  const body = await readBody(request);
  switch (`${request.method ?? ''} ${request.url ?? ''}`) {
    case 'POST /join':
      return admit(options, parse(joinRequest, body), addressOf(request), signal);
    case 'POST /renew':
      return renew(options, request, parse(renewRequest, body).publicKey, signal);
    case 'POST /login':
      return changeLogin(options, request, parse(loginRequest, body), signal);
    default:
      throw new PgcmError('forbidden', 'the join service accepts only POST to /join, /renew and /login');
  }
}

async function admit(
  options: JoinServiceOptions,
  request: JoinRequest,
  address: string,
  signal: AbortSignal,
): Promise<Answer> {
  const { authority, secrets, tokens, namespace } = options;
  const { kind, name, publicKey } = request;
  let tree: ConfigTree = { entries: [], elsewhere: [] };
  const asApp = (): LoginOwner => ({ kind: 'app', identity: appIdentity(name, keyHash(publicKey)) });
  await tokens.use(request, request, Date.now(), async (hasUsedToken, serves) => {
    await requireOwnRole(options, request, signal);
    const known = await coordinationOf(options).read(signal);
    const other = jobInWay({ kind: kind === 'app' ? 'app-join' : 'join' }, jobsIn(known));
    if (other !== undefined)
      throw new PgcmError('refused', `${other.text}. Join afterwards, with a new token. ${other.advice}`);
    if (request.kind === 'database') {
      requireVersions(options, request);
      if (request.isWitness !== true) tree = await readConfigTree(secrets.place, signal);
    }
    await enrolHost(options, { kind, name, key: keyHash(publicKey), address }, hasUsedToken, signal);
    // The host gets its certificate only afterwards. A repeated request must not undo a later change of its list.
    if (serves !== undefined && !hasUsedToken) await setServed(options, asApp(), serves, signal);
  });
  const endpoints = await endpointsOf(options, signal);
  const text = `${name} joins as ${kind === 'app' ? 'an application host' : 'a database host'}`;
  if (request.kind === 'database') {
    const body: DatabaseAnswer = {
      authority: authority.cert,
      authorityKey: authority.key,
      secrets,
      tree,
      endpoints,
      namespace,
    };
    // Release 0.6.0 rejects an answer without `files`.
    return { text, body: { ...body, files: {} } };
  }
  const { serves } = await grantWish(options, asApp(), {}, signal);
  const subject = { commonName: asApp().identity, addresses: [] };
  const certificate = await sign(authority, publicKey, subject, signal);
  const body: AppAnswer = {
    authority: authority.cert,
    certificate,
    passwords: isServed(serves, 'app', false) ? { app: secrets.passwords.app } : {},
    port: secrets.place.port,
    replicaFallback: secrets.replicaFallback,
    delayPackets: secrets.delayPackets,
    endpoints,
    namespace,
  };
  return { text, body };
}

/** No application host gets the shared password any more. A database host has it, and can use it while it works. */
async function requireOwnRole(
  { etcd }: EtcdAccess,
  request: JoinRequest,
  signal: AbortSignal,
): Promise<void> {
  if (request.takesOwnRole === true) return;
  if (request.kind === 'database') {
    if (request.isWitness === true) return;
    if (request.wantsTree !== true) throw tooOld([request.name]);
    // That release would also write an encrypted value into PostgreSQL's files as it is.
    const hasSealed = (await etcd.get(operationKeys.spec, signal)).kv?.value.includes(SEALED) === true;
    if (!hasSealed && !(await new EtcdLoginStore(etcd).isSharedClosed(signal))) return;
  }
  throw new PgcmError(
    'refused',
    `${request.name} cannot join, because its release of pgcm cannot log in to PostgreSQL with a role of its own, or read encrypted settings. Update pgcm on ${request.name}`,
  );
}

/**
 * Checks the software versions of a joining host. The joining host needs the same major version of PostgreSQL as the
 * primary. Its etcd must not be older than the etcd on the host that runs this join service.
 */
function requireVersions(
  { secrets, etcdVersion, isExternalEtcd }: JoinServiceOptions,
  { name, postgres, etcd, isWitness }: Extract<JoinRequest, { kind: 'database' }>,
): void {
  if (isWitness !== true && !postgres.includes(secrets.postgres)) {
    const found = postgres.length === 0 ? 'no PostgreSQL server' : `PostgreSQL ${postgres.join(' and ')}`;
    throw new PgcmError(
      'refused',
      `the cluster uses PostgreSQL ${secrets.postgres}, but ${name} has ${found}. Run on ${name}: ${howToInstallPostgres(platform, secrets.postgres)}`,
    );
  }
  if (isExternalEtcd) return;
  const ahead = numberOf(etcd) - numberOf(etcdVersion);
  if (ahead > 1) {
    const why = `its etcd ${etcd} is more than one version ahead of etcd ${etcdVersion} on ${hostname()}`;
    throw new PgcmError(
      'refused',
      `${name} cannot join, because ${why}. Update etcd on the other hosts first, one version at a time. ${howToUpdate('etcd', platform)}`,
    );
  }
  if (ahead >= 0) return;
  throw new PgcmError(
    'refused',
    `${name} cannot join, because its etcd ${etcd} is older than etcd ${etcdVersion} on ${hostname()}. Update etcd on ${name}. ` +
      `${howToUpdate('etcd', platform)}. Or create the cluster on the host with the oldest etcd (run pgcm init there)`,
  );
}

/**
 * The common name of the application host that has sent this request.
 * @throws PgcmError `forbidden` for any other sender, and for a host that an administrator has removed
 */
async function senderOf(
  options: EtcdAccess,
  { socket }: IncomingMessage,
  signal: AbortSignal,
): Promise<string> {
  const isKnown = socket instanceof TLSSocket && socket.authorized;
  const commonName = isKnown ? [socket.getPeerCertificate().subject.CN].flat()[0] : undefined;
  const isMember = async (name: string): Promise<boolean> =>
    !isRemovedApp(await hostStore(options).read(signal), name) &&
    (options.isExternalEtcd || (await new EtcdAdmin(options.etcd).hasUser(name, signal)));
  if (commonName === undefined || !isAppIdentity(commonName) || !(await isMember(commonName))) {
    throw new PgcmError(
      'forbidden',
      'this host does not belong to the cluster. To join again, run pgcm leave, and then pgcm join',
    );
  }
  return commonName;
}

async function changeLogin(
  options: JoinServiceOptions,
  request: IncomingMessage,
  wish: LoginWish,
  signal: AbortSignal,
): Promise<Answer> {
  const identity = await senderOf(options, request, signal);
  const login = await grantWish(options, { kind: 'app', identity }, wish, signal);
  return { text: `${identity} has asked about its role ${login.role}`, body: login };
}

async function renew(
  options: JoinServiceOptions,
  request: IncomingMessage,
  publicKey: string,
  signal: AbortSignal,
): Promise<Answer> {
  const commonName = await senderOf(options, request, signal);
  const certificate = await sign(options.authority, publicKey, { commonName, addresses: [] }, signal);
  const endpoints = await endpointsOf(options, signal);
  return { text: `${commonName} has a new certificate`, body: { certificate, endpoints } };
}

/**
 * The addresses of all etcd members that have started at least once. The list is empty for an external etcd.
 */
async function endpointsOf(
  { etcd, isExternalEtcd }: JoinServiceOptions,
  signal: AbortSignal,
): Promise<readonly string[]> {
  if (isExternalEtcd) return [];
  const members = await new EtcdAdmin(etcd).members(signal);
  return members.flatMap(({ clientUrls }) => clientUrls);
}

function parse<T>(shape: z.ZodType<T>, text: string): T {
  const { success, data } = shape.safeParse(jsonIn(text));
  if (success) return data;
  throw new PgcmError(
    'forbidden',
    `${hostname()} does not understand this request. Install the same version of pgcm on both hosts`,
  );
}

async function readBody(request: IncomingMessage): Promise<string> {
  let text = '';
  for await (const chunk of request.setEncoding('utf8')) {
    text += String(chunk);
    if (text.length > LARGEST_BODY) throw new PgcmError('forbidden', 'the request is too long');
  }
  return text;
}

function reply(response: ServerResponse, status: number, body: object): void {
  response
    .writeHead(status, { 'content-type': 'application/json', connection: 'close' })
    .end(JSON.stringify(body));
}
