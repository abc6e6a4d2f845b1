import { z } from 'zod';
import { whyNoServiceName } from '../../../domain/cluster/services.js';
import { PgcmError } from '../../../domain/errors.js';
import { causeOf, withConnection, type PostgresOptions, type Session } from '../client/connection.js';
import { quoteText } from '../settings/settings.js';
import { admitService, createService, markAsChanged, retireLogin, rotateLogin } from './changes.js';
import { planRetirement } from './plans.js';
import { survey, surveyRoles } from './survey.js';

/** What `pgcm database` can ask of a member. No order carries SQL, or a password in plain text. */

const service = z.string().refine((name) => whyNoServiceName(name) === undefined);
const role = z.string().regex(/^\P{Cc}{1,63}$/u);
const login = z.object({ role, verifier: z.string().regex(/^SCRAM-SHA-256\$\d+:[\w+/=$:]+$/) });
/** Who has asked, for the history. */
const by = z.string().max(200);
/** The entry of the history that the command has already. The order replaces it, so that one command has one entry. */
const entry = z
  .string()
  .regex(/^[\w-]{1,64}$/)
  .optional();

export const databaseOrder = z.discriminatedUnion('kind', [
  z.object({ kind: z.literal('survey'), withSizes: z.boolean() }),
  z.object({ kind: z.literal('create'), name: service }),
  z.object({
    kind: z.literal('admit'),
    name: service,
    logins: z.array(login).min(1).readonly(),
    by,
    entry,
    /** The command, if it adds more services than this one. */
    command: z.string().max(400).optional(),
  }),
  z.object({ kind: z.literal('rotate'), role, login, by, entry }),
  z.object({ kind: z.literal('retire'), role, by }),
  z.object({ kind: z.literal('disconnect'), role }),
  z.object({ kind: z.literal('renew'), database: role }),
]);

export type DatabaseOrder = z.infer<typeof databaseOrder>;

/** Adds an entry to the history. */
type Recorder = (by: string, text: string, entry?: string) => Promise<void>;

/** After these errors, the same order can succeed on the next primary, or a moment later. */
const PASSING = /^(08|57|53300|25006|40)/;

/** @throws PgcmError `no-primary` on a standby, `refused` if repeating cannot help, or else `unavailable` */
export async function carryOut(
  order: DatabaseOrder,
  local: PostgresOptions,
  record: Recorder,
  signal: AbortSignal,
): Promise<unknown> {
  // CREATE DATABASE takes as long as its template needs. The caller's signal ends the work.
  const inDatabase = <T>(database: string, work: (session: Session) => Promise<T>): Promise<T> =>
    withConnection({ ...local, database }, Infinity, signal, work);
  const perform = async (session: Session): Promise<unknown> => {
    if (order.kind === 'disconnect') return disconnect(session, order.role);
    const [server] = await session.query('SELECT pg_is_in_recovery() AS is_standby');
    if (server?.['is_standby'] !== false) throw new PgcmError('no-primary', 'this member is a standby');
    switch (order.kind) {
      case 'survey':
        return survey(session, order.withSizes);
      case 'create':
        return createService(session, order.name, (sql) => inDatabase(order.name, (one) => one.query(sql)));
      case 'admit':
        if (await admitService(session, order.name, order.logins))
          await record(order.by, order.command ?? `database add ${order.name}`, order.entry);
        return null;
      case 'rotate':
        if (await rotateLogin(session, order.role, order.login))
          await record(
            order.by,
            `database rotate ${order.role}: ${order.login.role} has a new password`,
            order.entry,
          );
        return null;
      case 'retire':
        if (await retireLogin(session, order.role)) await record(order.by, `database retire ${order.role}`);
        return null;
      case 'renew':
        await markAsChanged(session, order.database);
        return null;
    }
  };
  return inDatabase(local.database, perform).catch((error: unknown) => {
    const state = causeOf(error);
    if (state === undefined || PASSING.test(state)) throw error;
    throw new PgcmError('refused', 'PostgreSQL has refused a statement', { cause: error });
  });
}

/** Terminates the sessions of a retired login on this member. */
async function disconnect(session: Session, name: string): Promise<void> {
  planRetirement(name, await surveyRoles(session));
  await session.query(
    `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = ${quoteText(name)}`,
  );
}
