import { randomBytes } from 'node:crypto';
import { toolInstead } from '../../managers/registry.js';
import type { ConfigOf } from '../../config/options.js';
import type { Coordination, CoordinationStore } from '../../domain/cluster/coordination.js';
import { hasCode, PgcmError } from '../../domain/errors.js';
import { oneLine } from '../../domain/one-line.js';
import { newOperation, type Operation } from '../../domain/operations/operation.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { EtcdOperationStore } from '../../adapters/etcd/stores/operations/operation-store.js';
import { isAppEtcdUser } from '../app-host.js';
import type { CommandContext } from '../context.js';
import { coordinationStore } from '../../daemons/parts.js';
import { parseStart } from './time.js';
import { showOutcome, watchOperation } from './watch.js';
import { describeJob, isBrief, jobInWay, jobKindOf, jobsIn, traitsOf } from '../../domain/operations/jobs.js';
import type { OperationKind, KindRequests, CommonRequest } from '../../domain/operations/requests.js';
import { ended } from '../../domain/problems/operations/outcomes.js';
import { uncoded, type Problem } from '../../domain/problems/problem.js';
import { connected } from '../connected.js';
import { requester } from '../../util/requester.js';

/** What all commands that request an operation have in common. */
export type Context = Omit<CommandContext<'reload'>, 'config'> & { readonly config: ConfigOf<'reload'> };

export type Task = Parameters<typeof toolInstead>[1];

export interface Opened {
  readonly etcd: Etcd;
  readonly coordination: CoordinationStore;
  readonly known: Coordination;
}

/** Reads the state of a native cluster. */
export async function withCluster(
  { config, log, signal }: Omit<Context, 'config'> & { readonly config: ConfigOf<'operations'> },
  task: Task,
  work: (opened: Opened) => Promise<number>,
): Promise<number> {
  const instead = toolInstead(config['cluster-manager'], task);
  if (instead !== undefined) throw new PgcmError('usage', instead);
  return connected({ config, log }, async (etcd) => {
    const coordination = coordinationStore(etcd, config, log);
    return work({ etcd, coordination, known: await coordination.read(signal) });
  });
}

/** A request, without the parts that `request` adds. */
export type Wish = {
  [K in OperationKind]: { readonly kind: K } & KindRequests[K];
}[OperationKind] &
  Pick<CommonRequest, 'summary' | 'isForced'> &
  Partial<Pick<CommonRequest, 'members' | 'at'>>;

/**
 * Stores a request, and shows its progress until it ends.
 * @param planLead stands before the result of a dry run
 * @param refusal why the command itself refuses the request
 * @returns the exit status
 */
export async function request(
  context: Context,
  { etcd, coordination, known }: Opened,
  wish: Wish,
  planLead?: string,
  refusal?: string,
): Promise<number> {
  const { config, signal, stdout } = context;
  requireMembers(known, wish.members ?? []);
  const isDryRun = config['dry-run'];
  const at =
    wish.at === undefined || wish.at === '' ? undefined : parseStart(wish.at, new Date()).toISOString();
  const operation = operationFor(wish, isDryRun, isDryRun ? undefined : at);
  const problem = (await isAppEtcdUser(config)) ? APP_HOST : whyNot(known, operation, refusal);
  if (problem !== undefined) {
    const outcome = { result: 'refused', message: problem.text, problem } as const;
    return showOutcome({ ...operation, outcome }, config.json, stdout);
  }
  const store = new EtcdOperationStore(etcd, config['etcd-postgres-master-key']);
  await store.request(operation, signal);
  if (operation.at !== undefined) return showOutcome(operation, config.json, stdout);
  const last = await watchOperation(operation, coordination, context);
  return showOutcome(last, config.json, stdout, planLead);
}

export function operationFor({ members = [], ...wish }: Wish, isDryRun = false, at?: string): Operation {
  const [id, requestedAt] = [randomBytes(4).toString('hex'), new Date().toISOString()];
  return newOperation({ ...wish, members, id, isDryRun, at, by: requester(), requestedAt });
}

const APP_HOST = ended('operation-on-app-host', []);

/** Gives a refusal the same exit status, whether it comes from the command or from the cluster. */
export async function unlessRefused(
  { stderr }: Pick<Context, 'stderr'>,
  work: Promise<number>,
): Promise<number> {
  try {
    return await work;
  } catch (error) {
    if (!hasCode(error, 'refused')) throw error;
    stderr.write(`pgcm: refused: ${oneLine(error.message)}\n`);
    return 3;
  }
}

/** @throws PgcmError `refused` on an application host */
export async function requireOperator(config: Context['config']): Promise<void> {
  if (await isAppEtcdUser(config)) throw new PgcmError('refused', APP_HOST.text);
}

/** @throws PgcmError `usage` */
export function requireMembers({ members }: Coordination, names: readonly string[]): void {
  const listed = members.map(({ name }) => name);
  const unknown = names.find((name) => !listed.includes(name));
  if (unknown === undefined) return;
  const others = listed.length === 0 ? 'It has no members yet' : `Its members are ${listed.join(', ')}`;
  throw new PgcmError('usage', `the cluster has no member ${JSON.stringify(unknown)}. ${others}`);
}

function whyNot(known: Coordination, operation: Operation, refusal?: string): Problem | undefined {
  const { reports, operations = [], newer } = known;
  if (newer !== undefined) return ended('request-refused', [], { why: uncoded(newer.join('. ')) });
  if (reports.length === 0) return ended('operation-without-members', []);
  // A dry run makes way for a real operation, and another dry run waits for it.
  const jobs = jobsIn({ ...known, operations: operations.filter((one) => !one.isDryRun) });
  const other = jobInWay({ kind: jobKindOf(operation), traits: traitsOf(operation) }, jobs);
  if (other !== undefined && !isBrief(other) && operation.at === undefined)
    return ended('job-in-way', [], { job: uncoded(describeJob(other)), id: other.id });
  return refusal === undefined ? undefined : ended('request-refused', [], { why: uncoded(refusal) });
}

/** @throws PgcmError `usage` unless there are between `least` and `most` words */
export function requireWords(
  words: readonly string[],
  [least, most]: readonly [number, number],
  usage: string,
): void {
  if (words.length < least || words.length > most) throw new PgcmError('usage', `usage: ${usage}`);
}
