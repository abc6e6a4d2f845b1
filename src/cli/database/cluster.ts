import { randomUUID } from 'node:crypto';
import { nodeApi } from '../../adapters/grpc/client.js';
import type { DatabaseOrder } from '../../adapters/postgres/databases/orders.js';
import { databaseSurvey, type DatabaseSurvey } from '../../adapters/postgres/databases/survey.js';
import { openedSpec } from '../../adapters/etcd/stores/operations/spec-seal.js';
import { operationRecord } from '../../adapters/etcd/stores/operations/operation-records.js';
import { apiIdentity, routeStore } from '../../daemons/parts.js';
import type { ListedMember } from '../../domain/cluster/coordination.js';
import { describeError, hasCode, PgcmError } from '../../domain/errors.js';
import { describeChanges } from '../../domain/operations/spec-changes.js';
import { EMPTY_SPEC, type Spec } from '../../domain/operations/spec.js';
import type { Milliseconds } from '../../domain/time.js';
import { repositoryKeys } from '../../setup/certificates/repository-keys.js';
import { until } from '../../util/time/until.js';
import type { CommandContext, CommandOutput } from '../context.js';
import { propose } from '../operations/propose.js';
import type { Opened } from '../operations/request.js';

/** How `pgcm database` reaches the members and the spec. */

export interface DatabaseRun extends Opened {
  readonly context: CommandContext<'database'>;
}

/** Long enough for a switchover or a failover. */
const PRIMARY_LIMIT: Milliseconds = 45_000;

const QUESTION_LIMIT: Milliseconds = 30_000;

/** Copying a template, and adding up the sizes of files, take as long as the data needs. */
const WORK_LIMIT: Milliseconds = 3_600_000;

export async function askMember(
  { context: { config, log, signal } }: DatabaseRun,
  member: ListedMember,
  order: DatabaseOrder,
): Promise<unknown> {
  const api = nodeApi(member.api, await apiIdentity(config, log));
  const isWork = order.kind === 'create' || (order.kind === 'survey' && order.withSizes);
  try {
    const answer = await api.databases?.(JSON.stringify(order), isWork ? WORK_LIMIT : QUESTION_LIMIT, signal);
    return JSON.parse(answer ?? 'null');
  } catch (error) {
    if (!hasCode(error, 'unsupported')) throw error;
    throw new PgcmError('refused', `the pgcm on ${member.name} is too old for this command. Update it first`);
  } finally {
    api.close();
  }
}

/** Follows the primary if it moves. Each order can be repeated. */
export async function askPrimary(run: DatabaseRun, order: DatabaseOrder): Promise<unknown> {
  const { config, log, signal } = run.context;
  let [answer, problem]: [unknown, string] = [undefined, ''];
  const isAnswered = async (): Promise<boolean> => {
    try {
      const found = await routeStore(run.etcd, config, log).read(signal);
      const primary = run.known.members.find(
        (one) => found.kind === 'route' && one.address === found.route.address,
      );
      if (primary === undefined) throw new PgcmError('no-primary', 'etcd names no member as the primary');
      answer = await askMember(run, primary, order);
      return true;
    } catch (error) {
      if (!hasCode(error, 'no-primary', 'unavailable', 'timed-out')) throw error;
      problem = describeError(error);
      return false;
    }
  };
  if (await until(isAnswered, { what: 'asking the primary', every: 500, limit: PRIMARY_LIMIT }, signal))
    return answer;
  throw new PgcmError(
    'unavailable',
    `the primary does not answer: ${problem}. See pgcm status, and then run this command again`,
  );
}

export async function surveyPrimary(run: DatabaseRun, withSizes = false): Promise<DatabaseSurvey> {
  return databaseSurvey.parse(await askPrimary(run, { kind: 'survey', withSizes }));
}

export async function specOf({ known }: Opened): Promise<Spec> {
  return openedSpec(known.spec ?? EMPTY_SPEC, await repositoryKeys());
}

/**
 * Stores a changed spec as `pgcm config` does, or only validates it in a dry run.
 * @returns the changes in words, and the id for the command's entry in the history
 * @throws PgcmError `refused`
 */
export async function changeSpec(
  run: DatabaseRun,
  spec: Spec,
  summary: string,
): Promise<{ readonly changes: readonly string[]; readonly entry: string }> {
  const { context } = run;
  const changes = describeChanges(await specOf(run), spec);
  if (changes.length === 0) return { changes, entry: randomUUID() };
  // The steps would warn of the roles that do not exist yet.
  const stderr: CommandOutput = { write: () => undefined, isTerminal: false };
  let printed = '';
  const stdout = { ...stderr, write: (text: string) => void (printed += text) };
  const quiet = { ...context, config: { ...context.config, json: true }, stdout, stderr };
  const wish = { spec, summary, isForced: context.config.force, switchoverOptions: {}, allowsAnyName: true };
  const status = await propose(quiet, run, { ...wish, restartsFor: 'none' });
  const { id, outcome } = operationRecord.parse(Buffer.from(printed), summary);
  if (status === 0) return { changes, entry: id };
  const why =
    outcome?.result === 'done'
      ? 'a host has not applied them. See: pgcm status'
      : (outcome?.message ?? 'see pgcm history');
  throw new PgcmError('refused', `the rules and pools could not be changed, so no password was made: ${why}`);
}
