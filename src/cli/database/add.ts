import { isIP } from 'node:net';
import {
  isSecondLogin,
  liveLogins,
  pairOf,
  planService,
  type ServicePlan,
} from '../../adapters/postgres/databases/plans.js';
import {
  AS_NEW_ROLE,
  concernsService,
  hasRules,
  networksOfService,
  withConfinement,
  withGeneralRules,
  withNetworks,
} from '../../adapters/postgres/databases/rules.js';
import type { DatabaseSurvey } from '../../adapters/postgres/databases/survey.js';
import { rolesOfService, SERVICE_ROLES } from '../../domain/cluster/services.js';
import type { ProxyState } from '../../domain/cluster/switchover.js';
import { PgcmError } from '../../domain/errors.js';
import { some } from '../../domain/problems/findings/phrases.js';
import { withPoolSetting, withPoolSize } from '../../domain/operations/spec-pools.js';
import type { Spec } from '../../domain/operations/spec.js';
import { newPassword } from '../../setup/certificates/cluster-secrets.js';
import { acceptsBouncer, mayAdmit } from '../../util/rules/evaluate.js';
import { readRule } from '../../util/rules/parse.js';
import { scramHash } from '../../util/crypto/scram.js';
import { requester } from '../../util/requester.js';
import { proxyRegistry } from '../../daemons/parts.js';
import { modeNotes } from '../pool-mode/modes.js';
import { requireSameAccess } from '../rules/service-access.js';
import { askPrimary, changeSpec, specOf, surveyPrimary, type DatabaseRun } from './cluster.js';
import { bouncerHosts, hostNotes, requireRuleChecks, unservedNotes, untilCopied } from './hosts.js';
import { announce, conclude, type ServiceConnection } from './results.js';

/** The rules come first, and the passwords last. So no role can log in before it is limited. */
export async function add(run: DatabaseRun, names: readonly string[]): Promise<number> {
  const { context } = run;
  const { config } = context;
  const [survey, hosts, before] = await Promise.all([surveyPrimary(run), bouncerHosts(run), specOf(run)]);
  const hasNetworks = context.flags?.has('network') === true;
  if (hasNetworks) requireRuleChecks(hosts);
  const plans = names.map((name) => planService(name, survey));
  const asked = plans.reduce((one, plan) => withService(run, one, plan, survey), before);
  const spec = { ...asked, hba: withGeneralRules(asked.hba) };
  const { proxies } = await proxyRegistry(run.etcd, config, context.log).list(context.signal);
  if (!hasNetworks) requireNewHosts(proxies, before.hba, spec.hba);
  for (const plan of plans)
    requireSameAccess({ ...plan, hasNetworks, before: before.hba, after: spec.hba }, survey);
  const unlimited = plans.filter(({ name }) => networksOfService(spec.hba, name).length === 0);
  const closedNotes = unlimited.flatMap((plan) => admissionNotes(plan, spec, survey));
  const command = `database add ${names.join(' ')}`.slice(0, 400);
  const { changes: specChanges, entry } = await changeSpec(run, spec, command);
  const report = {
    changes: [...specChanges, ...plans.flatMap(describe)],
    connections: names.flatMap((name) => connectionsOf(name, survey)),
    notes: [
      ...modeNotes({ before, after: spec }, proxies),
      ...closedNotes,
      ...unservedNotes(hosts, names.flatMap(rolesOfService)),
      ...hostNotes(hosts),
    ],
  };
  if (config['dry-run']) return announce(context, report).then(() => 0);

  for (const plan of plans.filter((one) => describe(one).length > 0))
    await askPrimary(run, { kind: 'create', name: plan.name });
  const passwords = plans.flatMap(({ newRoles }) =>
    newRoles.map((role) => ({ role, password: newPassword() })),
  );
  await announce(context, report, passwords);
  for (const { name, newRoles } of plans.filter((one) => one.newRoles.length > 0)) {
    const logins = passwords
      .filter(({ role }) => newRoles.includes(role))
      .map(({ role, password }) => ({ role, verifier: scramHash(password) }));
    await askPrimary(run, { kind: 'admit', name, logins, by: requester(), entry, command }).catch(
      (cause: unknown) => {
        const text = `the new passwords of ${name} and of any later database may not be set. Run this command again. It replaces those that are not`;
        throw new PgcmError('unavailable', text, { cause });
      },
    );
  }
  const after = await surveyPrimary(run);
  requireOffered(
    after,
    passwords.map(({ role }) => role),
  );
  await untilCopied(run, hosts, after.revision, passwords.length === 0 && specChanges.length > 0);
  return report.changes.length === 0 ? 0 : conclude(context, 'Done: the running PgBouncers have the change.');
}

/** Release 0.7.0 appends a new refusal, and so puts it behind the permit of a service without a network. */
export function requireNewHosts(
  proxies: readonly ProxyState[],
  before: readonly string[],
  after: readonly string[],
): void {
  const old = proxies.flatMap(({ id, clientCopy }) => (clientCopy === undefined ? id : []));
  if (old.length === 0 || new Set(after).isSubsetOf(new Set(before))) return;
  throw new PgcmError(
    'refused',
    `the pgcm on ${some(old)} is too old for the rules of a service without a network. Update it first, or give --network`,
  );
}

export function requireOffered({ roles }: DatabaseSurvey, names: readonly string[]): void {
  const missing = names.filter((name) => !roles.some((role) => role.name === name && role.isOffered));
  if (missing.length === 0) return;
  throw new PgcmError(
    'unavailable',
    `the passwords are set, but no PgBouncer admits ${missing.join(', ')} until the function pgcm.clients() lists them. To change it, run in pgcm psql: \\ef pgcm.clients`,
  );
}

function withService({ context }: DatabaseRun, spec: Spec, plan: ServicePlan, survey: DatabaseSurvey): Spec {
  const { config, flags } = context;
  const size = flags?.has('pool-size') === true ? config['pool-size'] : 0;
  const mode = `database.${plan.name}.pool-mode`;
  const pooled = flags?.has('pool-mode') === true ? withPoolSetting(spec, mode, config['pool-mode']) : spec;
  const sized = size === 0 ? pooled : withPoolSize(pooled, plan.name, size);
  const networks = (flags?.has('network') === true ? config.network : []).map((one) =>
    one.includes('/') ? one : `${one}/${isIP(one) === 4 ? 32 : 128}`,
  );
  const seconds = survey.roles.filter(isSecondLogin).map(({ name }) => name);
  if (networks.length > 0) {
    const hosts = survey.hosts.map(({ address }) => address);
    return { ...sized, hba: withNetworks(spec.hba, plan.name, networks, hosts, seconds) };
  }
  // An administrator who has removed all rules of a service has lifted its confinement.
  const isLifted = plan.newRoles.length === 0 && !hasRules(spec.hba, plan.name);
  if (isLifted || networksOfService(spec.hba, plan.name).length > 0) return sized;
  const ofPrimary = survey.rules.filter(({ isInSpec }) => !isInSpec);
  const partial = ofPrimary.find((rule) => new Set(concernsService(rule, plan.name)).size > 1);
  if (partial !== undefined)
    throw new PgcmError(
      'refused',
      `line ${partial.line} of ${survey.rulesFile} on the primary names only some roles of ${plan.name}, and the rules of the service would hide it. Move it to pgcm config`,
    );
  return { ...sized, hba: withConfinement(spec.hba, plan.name, ofPrimary, seconds) };
}

/**
 * Without a network, the cluster's general rules decide. After a takeover or a restore, they may admit no new role.
 * @throws PgcmError `refused` if they admit no host's PgBouncer
 */
function admissionNotes(
  { name, newRoles }: ServicePlan,
  { hba }: Spec,
  { hosts }: DatabaseSurvey,
): readonly string[] {
  const rules = hba.map(readRule);
  const isAdmitted = (address: string): boolean =>
    newRoles.every((user) =>
      mayAdmit(rules, { user, database: name, address, usesTls: true }, acceptsBouncer, AS_NEW_ROLE),
    );
  const addresses = [...new Set(hosts.map(({ address }) => address))];
  const refused = addresses.filter((address) => !isAdmitted(address));
  if (refused.length === 0) return [];
  const text = `pg_hba.conf refuses the roles of ${name} from the PgBouncer at ${refused.join(', ')}. To admit them, run: pgcm database add ${name} --network NETWORK`;
  if (refused.length === addresses.length) throw new PgcmError('refused', text);
  return [text];
}

function describe({ name, database, missingRoles, newRoles }: ServicePlan): readonly string[] {
  const waiting = newRoles.filter((role) => !missingRoles.includes(role));
  return [
    ...(database === 'ready'
      ? []
      : [`database ${database === 'missing' ? 'created' : 'completed'}: ${name}`]),
    ...(missingRoles.length === 0 ? [] : [`roles created: ${missingRoles.join(', ')}`]),
    ...(waiting.length === 0 ? [] : [`first password set: ${waiting.join(', ')}`]),
  ];
}

/** After a rotation, a role's clients use its second login. */
function connectionsOf(database: string, { roles }: DatabaseSurvey): readonly ServiceConnection[] {
  return SERVICE_ROLES.map(({ suffix, purpose }) => {
    const role = `${database}_${suffix}`;
    const [login] = roles.some(({ name }) => name === role) ? liveLogins(pairOf(role, roles)) : [];
    return { database, role: login?.name ?? role, purpose };
  });
}
