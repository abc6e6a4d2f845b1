import { hostname } from 'node:os';
import { withText } from '../../config/toml-text.js';
import { describeError, hasCode } from '../../domain/errors.js';
import { ConsoleClient } from '../../adapters/pgbouncer/console-connection.js';
import { admissionBy, bouncerRules } from '../../adapters/pgbouncer/hba.js';
import { askSiteRules } from '../../adapters/postgres/roles/site-rules.js';
import type { SiteRules } from '../../util/rules/site-rules.js';
import { readSecrets, type Place } from '../certificates/cluster-secrets.js';
import { places } from '../places.js';
import { withIncludes } from '../programs/bouncer-access.js';
import { admissionIn, bouncerUsers, surroundingsOf } from '../programs/bouncer-rules.js';
import { pooledEndpoint, type LocalEndpoint } from '../programs/endpoints.js';
import { editAsPostgres, readAs } from '../programs/postgres-files.js';
import { sql } from '../programs/postgres.js';
import { openLines, rulesWithRequiredTls, withRequiredTls } from '../programs/required-tls.js';
import { insist, type Step } from '../steps.js';
import type { System } from '../system.js';
import { CREATE_RULES_FUNCTION, HAS_RULES_FUNCTION } from '../../adapters/postgres/roles/rules-function.js';
import { withClientRules } from '../takeover/client-rules.js';
import { keepCopy } from '../takeover/copies.js';
import type { UpdatePlan } from './plan.js';
import { PLAIN_CLIENTS, refusedByBouncer, refusedByPostgres, type RefusedClient } from './refused-clients.js';
import { pooledConsole } from './running-bouncer.js';

/**
 * Closes a host of an earlier release: its PgBouncer checks the cluster's rules, and pgcm's own rule demands TLS. The
 * primary goes first. Other hosts cannot copy its rules before that, so each of them changes only in its own run, and
 * can show its own clients first. No connection is closed: the rules apply to the next login.
 */
export interface Closing {
  /** The plan, with the changes to its files. */
  readonly plan: UpdatePlan;
  readonly refused: readonly RefusedClient[];
  /** Whether the demand for TLS also reaches the endpoints of other hosts, whose clients this host cannot see. */
  readonly affectsOthers: boolean;
  /** Why this host stays open for now. */
  readonly obstacle?: string | undefined;
  /** The steps before and after the files are written. */
  readonly before: readonly Step[];
  readonly after: readonly Step[];
}

interface ClosingRequest {
  readonly plan: UpdatePlan;
  readonly system: System;
  /** Asks as the proxy of this host does. Undefined if the primary offers no rules yet. */
  readonly askPrimary: () => Promise<SiteRules | undefined>;
  readonly signal: AbortSignal;
}

/** The PostgreSQL of this host. */
interface OwnServer {
  readonly place: Place;
  readonly isPrimary: boolean;
  readonly hbaFile: string;
  /** The lines of that file that will demand TLS. */
  readonly open: readonly number[];
}

const PRIMARY_FIRST = 'the primary must be updated first. Run pgcm update-setup there';

/** Changes nothing. */
export async function planClosing(given: ClosingRequest): Promise<Closing> {
  try {
    return await closingOf(given);
  } catch (error) {
    // The other updates need no PostgreSQL, and may be what it lacks.
    if (!hasCode(error, 'unavailable', 'timed-out', 'refused', 'invalid-answer')) throw error;
    return postponed(given.plan, describeError(error));
  }
}

function postponed(plan: UpdatePlan, obstacle: string): Closing {
  return { plan, refused: [], affectsOthers: false, obstacle, before: [], after: [] };
}

async function closingOf(given: ClosingRequest): Promise<Closing> {
  const { plan, system, askPrimary } = given;
  const server = await ownServer(system);
  if (server?.isPrimary === true) {
    const { place, open } = server;
    const rules = rulesWithRequiredTls(await askSiteRules((query) => sql(system, place, query)), open);
    const affectsOthers = open.length > 0 && (await sql(system, place, HAS_RULES_FUNCTION)) === 't';
    const offer: Step = {
      what: 'let the PgBouncer of each host copy the access rules',
      run: async () => {
        await sql(system, place, `SET synchronous_commit = local; BEGIN; ${CREATE_RULES_FUNCTION}; COMMIT`);
      },
    };
    const closing = await withServer(await closeBouncer(given, rules, affectsOthers), system, server);
    // The rules are offered last, so that no other host copies them while they are still open.
    return { ...closing, affectsOthers, before: [...closing.before, offer] };
  }
  const rules = await askPrimary();
  if (rules === undefined) return postponed(plan, PRIMARY_FIRST);
  const bouncer = await closeBouncer(given, rules, false);
  if (server === undefined || server.open.length === 0) return bouncer;
  // A failover would otherwise bring the demand for TLS to all hosts, unannounced.
  const { type, address, databases, method } = rules.rules.at(-1) ?? {};
  const isPrimaryOpen =
    type === 'host' && address === 'all' && databases?.join() === 'all' && method === 'scram-sha-256';
  return isPrimaryOpen ? { ...bouncer, obstacle: PRIMARY_FIRST } : withServer(bouncer, system, server);
}

async function ownServer(system: System): Promise<OwnServer | undefined> {
  const place = (await readSecrets(system))?.place;
  if (place === undefined) return undefined;
  const hbaFile = await sql(system, place, 'SHOW hba_file');
  const isPrimary = (await sql(system, place, 'SELECT pg_is_in_recovery()')) === 'f';
  return { place, isPrimary, hbaFile, open: openLines(String(await readAs(system, 'postgres', hbaFile))) };
}

async function withServer(closing: Closing, system: System, server: OwnServer): Promise<Closing> {
  const { place, hbaFile, open } = server;
  if (open.length === 0) return closing;
  const step: Step = {
    what: `demand TLS from clients that are not on this host, in ${hbaFile}, and keep a copy`,
    run: async () => {
      await editAsPostgres(system, hbaFile, withRequiredTls, () => keepCopy(system, hbaFile, 'postgres'));
      await sql(system, place, 'SELECT pg_reload_conf()');
    },
  };
  const direct = refusedByPostgres(await sql(system, place, PLAIN_CLIENTS), open, place.port);
  return { ...closing, refused: [...direct, ...closing.refused], before: [step, ...closing.before] };
}

/** @param areNew whether the rules differ from those that the cluster's PgBouncers may have already */
async function closeBouncer(
  { plan, system, signal }: ClosingRequest,
  rules: SiteRules,
  areNew: boolean,
): Promise<Closing> {
  const { options, template, config } = plan;
  const unchanged: Closing = { plan, refused: [], affectsOthers: false, before: [], after: [] };
  const admission = admissionIn(await withIncludes(template.file.path, signal));
  if (admission === 'own') {
    const why =
      "auth_type: this is your own way to admit clients, so PgBouncer does not check the cluster's rules";
    return { ...unchanged, plan: { ...plan, template: { ...template, kept: [...template.kept, why] } } };
  }
  const isClosed = admission === 'rules' && options['pgbouncer-hba-file'] === places.bouncerRules;
  if (isClosed && !areNew) return unchanged;
  const around = await surroundingsOf(options, signal);
  const running: LocalEndpoint[] = [];
  for (const endpoint of [{ ...pooledEndpoint, port: pooledConsole(options).port }, ...plan.endpoints])
    if (await system.isActive(endpoint.unit)) running.push(endpoint);
  const users = await bouncerUsers(system, options['pgbouncer-user']);
  const admits = admissionBy(rules, users, around);
  const lists = running.map(({ port }) =>
    refusedByBouncer({ ...pooledConsole(options), port }, admits, signal),
  );
  const refused = (await Promise.all(lists)).flat();
  if (isClosed) return { ...unchanged, refused };
  // With the rules in place before the template names them, no admitted client is refused in between.
  const fill: Step = {
    what: `copy the access rules to ${places.bouncerRules}`,
    run: async () => {
      if (await system.exists(places.bouncerRules)) await keepCopy(system, places.bouncerRules, 'pgcm-proxy');
      await system.write(places.bouncerRules, bouncerRules(rules, users, around), {
        owner: 'pgcm-proxy:postgres',
        mode: 0o640,
      });
    },
  };
  const check: Step = {
    what: 'check that each endpoint uses the access rules',
    run: async () => {
      for (const endpoint of running) await untilChecking(system, plan, endpoint, signal);
    },
  };
  const files = {
    template: {
      ...template,
      text: withClientRules(template.text),
      changed: [...template.changed, "auth_type = hba: each endpoint checks the cluster's access rules"],
    },
    config: {
      ...config,
      text: withText(config.text, 'pgbouncer-hba-file', places.bouncerRules),
      changed: [...config.changed, `added pgbouncer-hba-file = "${places.bouncerRules}"`],
    },
  };
  return { ...unchanged, plan: { ...plan, ...files }, refused, before: [fill], after: [check] };
}

function untilChecking(
  system: System,
  { options }: UpdatePlan,
  { name, port }: LocalEndpoint,
  signal: AbortSignal,
): Promise<void> {
  const admin = new ConsoleClient({ ...pooledConsole(options), port });
  const checks = async (): Promise<boolean> =>
    /^\s*auth_type\b/m.test((await system.read(`${places.bouncer}/${name}.local.ini`)) ?? '') ||
    (await admin.ask('SHOW CONFIG', signal)).some(({ key, value }) => key === 'auth_type' && value === 'hba');
  const what = `waiting until the ${name} endpoint on ${hostname()} checks the access rules`;
  return insist(what, 30_000, checks, 'Look at the log: journalctl --unit pgcm-proxy', signal);
}
