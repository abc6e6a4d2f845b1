import { describeError } from '../../../domain/errors.js';
import { oneLine } from '../../../domain/one-line.js';
import type { Upstream } from '../../../domain/server.js';
import type { AdmissionProbes, PrimaryRefusal } from '../../../domain/checks/serving.js';
import type { Milliseconds } from '../../../domain/time.js';
import { exec } from '../../../util/exec.js';
import { listens } from '../../../util/net/listens.js';
import { conninfoTo } from '../settings/conninfo.js';
import type { ServerOptions } from '../options.js';
import { programOf } from './programs.js';
import { LARGE_MESSAGE, losesLargePackets } from '../client/large-packets.js';
import { sleep, withLinkedSignal } from '../../../util/time/deadline.js';

/** The kernel answers for the port, however busy PostgreSQL is. */
const PORT_TIMEOUT: Milliseconds = 1_000;

/** No such role needs to exist: PostgreSQL applies pg_hba.conf first. */
const ANY_CLIENT = 'any_client';

const CLOSED = /pg_hba\.conf|SSL error|certificate|does not support SSL/;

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
      return { refusal: `port ${port} of ${address} accepts no connection` };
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
      return { refusal: `the network loses large packets to or from ${address}`, losesLargePackets: true };
    if (!isClosed(error)) return undefined;
    // A rule that only shuts out the members does not keep clients from working.
    return isClosed(await this.#login(member, { user: ANY_CLIENT }, signal)) ? { refusal: error } : undefined;
  }

  async admits(member: Upstream, signal: AbortSignal): Promise<boolean> {
    return (await this.#login(member, {}, signal)) === undefined;
  }

  /** Uses psql, because only libpq understands all of `standby-conninfo`. @returns the error, if there is one */
  async #login(
    member: Upstream,
    more: Readonly<Record<string, string>>,
    signal: AbortSignal,
  ): Promise<string | undefined> {
    const options = this.#options;
    const conninfo = conninfoTo(options, member, { dbname: 'postgres', application_name: 'pgcm', ...more });
    try {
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
      return status === 0 ? undefined : oneLine(stderr.replace(/^psql: error: .*? failed: /, '')).trim();
    } catch (error) {
      signal.throwIfAborted();
      return describeError(error);
    }
  }
}

/** After a wrong password, libpq may try again without TLS, and then also reports a missing rule. */
function isClosed(error: string | undefined): boolean {
  return error !== undefined && CLOSED.test(error) && !/password/.test(error);
}
