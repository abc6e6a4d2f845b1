import { describeError, hasCode } from '../../../domain/errors.js';
import { oneLine } from '../../../domain/one-line.js';
import type { Upstream } from '../../../domain/server.js';
import type { AdmissionProbes, LoginOutcome, PrimaryRefusal } from '../../../domain/checks/serving.js';
import { MOST_REFUSAL_LENGTH } from '../../../domain/checks/serving.js';
import type { Milliseconds } from '../../../domain/time.js';
import { exec } from '../../../util/exec.js';
import { listens } from '../../../util/net/listens.js';
import { conninfoTo } from '../settings/conninfo.js';
import type { ServerOptions } from '../options.js';
import { programOf } from './programs.js';
import { LARGE_MESSAGE, losesLargePackets } from '../client/large-packets.js';
import { pingPostmaster } from '../client/login-probes.js';
import { runWithDeadline, sleep, withLinkedSignal } from '../../../util/time/deadline.js';
import { reported } from '../../../domain/problems/members/reports.js';
import { foreign } from '../../../domain/problems/problem.js';

/** The kernel answers for the port, however busy PostgreSQL is. */
const PORT_TIMEOUT: Milliseconds = 1_000;

/** No such role needs to exist: PostgreSQL applies pg_hba.conf first. */
const ANY_CLIENT = 'any_client';

const CLOSED = /pg_hba\.conf|SSL error|certificate|does not support SSL/;

/** Unlike libpq's own messages, those of the server have two blanks after their severity. They can be in any language. */
const FROM_SERVER = / failed: [^:]+: {2}/;

/** libpq's words for a login that the server has not judged. */
const UNANSWERED = /timeout expired|timed out|no password supplied|Connection refused|No route|unreachable/;

/** Its question and its answer both need large packets. */
const LARGE_QUERY = `SELECT repeat(' ', ${LARGE_MESSAGE}); /*${' '.repeat(LARGE_MESSAGE)}*/`;

/** If a login and that query take longer, the network is tested. */
const USUAL_LOGIN: Milliseconds = 1_000;

/** Opens new connections to other members, in the way that a standby does. */
export class PostgresAdmission implements AdmissionProbes {
  readonly #options: ServerOptions;

  constructor(options: ServerOptions) {
    this.#options = options;
  }

  async whyClosed(
    member: Upstream,
    logsIn: boolean,
    signal: AbortSignal,
  ): Promise<PrimaryRefusal | undefined> {
    const { address, port } = member;
    if (!(await listens(address, port, PORT_TIMEOUT, signal)))
      return { refusal: reported('admission-port-closed', [], { address, port }) };
    if (!logsIn) return undefined;
    const ended = new AbortController();
    const [error, isLossy] = await Promise.all([
      this.#login(member, {}, signal).finally(() => ended.abort()),
      withLinkedSignal(signal, ended.signal, (on) => sleep(USUAL_LOGIN, on)).then(
        async (how) => how === 'elapsed' && losesLargePackets(address, port, signal),
      ),
    ]);
    if (error === undefined) return undefined;
    if (isLossy)
      return { refusal: reported('admission-loses-packets', [], { address }), losesLargePackets: true };
    if (!isClosed(error)) return undefined;
    // A rule that only shuts out the members does not keep clients from working.
    if (!isClosed(await this.#login(member, { user: ANY_CLIENT }, signal))) return undefined;
    const text = oneLine(error.replace(/^psql: error: .*? failed: /, ''))
      .trim()
      .slice(0, MOST_REFUSAL_LENGTH);
    return { refusal: reported('admission-rejected', [], { error: foreign(text) }) };
  }

  async admits(member: Upstream, signal: AbortSignal): Promise<boolean> {
    return (await this.#login(member, {}, signal)) === undefined;
  }

  async tryLogin(member: Upstream, signal: AbortSignal): Promise<LoginOutcome> {
    try {
      return outcomeOf(await this.#psql(member, {}, signal));
    } catch (error) {
      signal.throwIfAborted();
      // The limit of processes that stops the postmaster can stop pgcm too.
      return hasCode(error, 'timed-out') ? 'unknown' : tryFork(member, signal);
    }
  }

  /** @returns the error, if there is one */
  #login(
    member: Upstream,
    more: Readonly<Record<string, string>>,
    signal: AbortSignal,
  ): Promise<string | undefined> {
    return this.#psql(member, more, signal).catch((error: unknown) => {
      signal.throwIfAborted();
      return describeError(error);
    });
  }

  /** Only libpq understands all of `standby-conninfo`. @returns what psql has printed, if it has failed */
  async #psql(
    member: Upstream,
    more: Readonly<Record<string, string>>,
    signal: AbortSignal,
  ): Promise<string | undefined> {
    const options = this.#options;
    const conninfo = conninfoTo(options, member, { dbname: 'postgres', application_name: 'pgcm', ...more });
    const args = [
      'LC_ALL=C',
      await programOf(options, 'psql'),
      '-X',
      '-w',
      '-d',
      conninfo,
      '-At',
      '-c',
      LARGE_QUERY,
    ];
    const what = `logging in to PostgreSQL on ${member.name}`;
    const { status, stderr } = await exec('env', args, { signal, what, timeout: options.local.timeout });
    return status === 0 ? undefined : stderr;
  }
}

async function tryFork({ name, address, port }: Upstream, signal: AbortSignal): Promise<LoginOutcome> {
  try {
    const error = await runWithDeadline(name, USUAL_LOGIN, signal, (on) =>
      pingPostmaster({ socketDir: address, port }, on),
    );
    return error === undefined ? 'works' : 'fails';
  } catch {
    signal.throwIfAborted();
    return 'unknown';
  }
}

/** After any error, such as a wrong password, libpq may try again without TLS, and then also reports a missing rule. */
export function isClosed(error: string | undefined): boolean {
  if (error === undefined || !CLOSED.test(error) || /password/.test(error)) return false;
  return error.split('\n').every((line) => CLOSED.test(line) || !FROM_SERVER.test(line));
}

export function outcomeOf(error: string | undefined): LoginOutcome {
  if (error === undefined) return 'works';
  // A backend that dies early ends the TLS handshake.
  const isRule = isClosed(error) && !error.includes('SSL error');
  return isRule || UNANSWERED.test(error) ? 'unknown' : 'fails';
}
