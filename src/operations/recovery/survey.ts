import type { ListedMember } from '../../domain/cluster/coordination.js';
import type { SeenRecord } from '../../domain/replication/entitlement.js';
import { describeError } from '../../domain/errors.js';
import type { NodeApi } from '../../domain/cluster/node-api.js';
import type { Milliseconds } from '../../domain/time.js';
import { parsePosition } from '../../domain/replication/wal-position.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { conninfoTo } from '../../adapters/postgres/settings/conninfo.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { programOf } from '../../adapters/postgres/process/programs.js';
import { execOk } from '../../util/exec.js';
import { tryPort } from '../../util/net/listens.js';
import type { EtcdCopy } from './etcd-copy.js';
import type { PostgresSighting, Sighting } from './verdict.js';

/** Asks the other hosts, without etcd. */

/** Long enough for a second attempt of TCP. */
export const SILENCE: Milliseconds = 2_000;

/** For a host that has accepted the connection. */
const ANSWER_LIMIT: Milliseconds = 10_000;

export interface Askers {
  readonly options: ServerOptions;
  readonly etcd: Pick<Etcd, 'standings'>;
  readonly apiOf: (endpoint: string) => NodeApi;
}

export interface RecoverySurvey {
  readonly others: readonly Sighting[];
  readonly seen: readonly SeenRecord[];
  /** The notices that the other members know. */
  readonly notices: readonly string[];
}

export async function askPostgres(
  options: ServerOptions,
  member: ListedMember,
  signal: AbortSignal,
): Promise<PostgresSighting> {
  if ((await tryPort(member.address, member.port, SILENCE, signal)) !== 'open') return { kind: 'down' };
  const conninfo = conninfoTo(options, member, {
    dbname: 'postgres',
    application_name: 'pgcm',
    replication: 'database',
  });
  const role = `SELECT pg_is_in_recovery()`;
  // Only IDENTIFY_SYSTEM tells the timeline of a standby that does not stream.
  const args = ['-XAtw', '-d', conninfo, '-c', 'IDENTIFY_SYSTEM', '-c', role];
  try {
    const how = { signal, timeout: ANSWER_LIMIT, what: `logging in to PostgreSQL on ${member.name}` };
    const { stdout } = await execOk('env', ['LC_ALL=C', await programOf(options, 'psql'), ...args], how);
    const [, timeline, at = '', standby] = /^\d+\|(\d+)\|(\S+?)\|.*\n([tf])$/m.exec(stdout) ?? [];
    const position = parsePosition(at);
    if (position === undefined) return { kind: 'unknown', why: 'its answer is incomplete' };
    const end = { timeline: Number(timeline), position };
    return standby === 't' ? { kind: 'standby', streams: false, ...end } : { kind: 'primary', ...end };
  } catch (error) {
    signal.throwIfAborted();
    return { kind: 'unknown', why: describeError(error) };
  }
}

interface Said {
  readonly hasPgcm: boolean;
  readonly streams?: boolean | undefined;
  readonly seen?: SeenRecord | undefined;
  readonly notice?: string | undefined;
}

const NO_PGCM: Said = { hasPgcm: false };

async function askPgcm({ apiOf }: Askers, member: ListedMember, signal: AbortSignal): Promise<Said> {
  const port = Number(/\d+$/.exec(member.api)?.[0]);
  if ((await tryPort(member.address, port, SILENCE, signal)) !== 'open') return NO_PGCM;
  const api = apiOf(member.api);
  const nothing = (): undefined => undefined;
  const [inspection, seen, notice] = await Promise.all([
    api.inspect(ANSWER_LIMIT, signal).catch(nothing),
    api.recordSeen(ANSWER_LIMIT, signal).catch(nothing),
    api.recovery?.('', ANSWER_LIMIT, signal).catch(nothing),
  ]).finally(() => api.close());
  // Another machine may have this address now.
  const hasPgcm = (inspection ?? seen) !== undefined;
  return { hasPgcm, streams: inspection?.postgres?.receiving, seen, notice };
}

/** @param reporting the members that have a report in etcd */
export async function survey(
  askers: Askers,
  {
    members,
    inEtcd,
    reporting,
  }: {
    readonly members: readonly ListedMember[];
    readonly inEtcd: EtcdCopy['members'];
    readonly reporting: readonly string[];
  },
  signal: AbortSignal,
): Promise<RecoverySurvey> {
  const { options, etcd } = askers;
  const standings = etcd.standings(
    inEtcd.flatMap(({ clientUrls }) => clientUrls),
    SILENCE,
    signal,
  );
  const names = [...new Set([...members, ...inEtcd].map(({ name }) => name))].sort();
  const askOne = async (name: string): Promise<Said & { readonly sighting: Sighting }> => {
    const member = members.find((one) => one.name === name);
    const seat = inEtcd.find((one) => one.name === name);
    const [said, found, answers] = await Promise.all([
      member === undefined ? NO_PGCM : askPgcm(askers, member, signal),
      member === undefined ? ({ kind: 'down' } as const) : askPostgres(options, member, signal),
      standings,
    ]);
    const sighting = {
      name,
      member,
      votes: seat?.isLearner === false,
      hasEtcd: answers.some(({ url }) => seat?.clientUrls.includes(url)),
      hasPgcm: said.hasPgcm || reporting.includes(name),
      postgres: found.kind === 'standby' ? { ...found, streams: said.streams === true } : found,
    };
    return { ...said, sighting };
  };
  const all = await Promise.all(names.filter((name) => name !== options.member).map(askOne));
  return {
    others: all.map(({ sighting }) => sighting),
    seen: all.flatMap(({ seen }) => seen ?? []),
    notices: all.flatMap(({ notice }) => notice || []),
  };
}
