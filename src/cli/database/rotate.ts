import { planRotation, settingChanges, type RotationPlan } from '../../adapters/postgres/databases/plans.js';
import { withSecondLogin } from '../../adapters/postgres/databases/rules.js';
import type { DatabaseSurvey } from '../../adapters/postgres/databases/survey.js';
import { whyNotServable, type HostLogin } from '../../domain/cluster/host-logins.js';
import { SERVICE_ROLES } from '../../domain/cluster/services.js';
import { PgcmError } from '../../domain/errors.js';
import { withPoolSetting } from '../../domain/operations/spec-pools.js';
import type { Spec } from '../../domain/operations/spec.js';
import type { Milliseconds } from '../../domain/time.js';
import { newPassword } from '../../setup/certificates/cluster-secrets.js';
import { hostNameOf, setServed } from '../../setup/roles/logins.js';
import { scramHash } from '../../util/crypto/scram.js';
import { shellWord } from '../../util/text/shell-word.js';
import { until } from '../../util/time/until.js';
import { requester } from '../../util/requester.js';
import { requireOffered } from './add.js';
import { askPrimary, changeSpec, specOf, surveyPrimary, type DatabaseRun } from './cluster.js';
import { accessOf, bouncerHosts, hostNotes, untilCopied } from './hosts.js';
import { announce, conclude, type ServiceConnection } from './results.js';
import { requireSameRules } from './same-rules.js';

const LISTS_LIMIT: Milliseconds = 30_000;

/** The idle login gets its password only when all that names the present one names it too. */
export async function rotate(run: DatabaseRun, name: string): Promise<number> {
  const { context } = run;
  const [survey, hosts, before] = await Promise.all([surveyPrimary(run), bouncerHosts(run), specOf(run)]);
  const plan = planRotation(name, survey.roles);
  const [from, to] = [plan.from.name, plan.to];
  requireSameRules(plan, survey, (rule) => !rule.isInSpec || !rule.users.includes(from));
  const listing = hosts.flatMap(({ login }) => (login.serves.includes(from) ? extended(login, to) : []));
  const spec = withPoolsOf(from, to, { ...before, hba: withSecondLogin(before.hba, from, to) });
  const { changes: specChanges, entry } = await changeSpec(run, spec, `database rotate ${name}`);
  const report = {
    changes: [
      ...specChanges,
      ...listing.flatMap(({ login, isNew }) => (isNew ? `${hostNameOf(login)} also serves ${to}` : [])),
      ...describe(plan),
    ],
    connections: [connectionOf(plan, survey)],
    notes: [
      ...hostNotes(hosts),
      `${from} keeps working. Move its clients to the role ${to}, and then run: pgcm database retire ${shellWord(from)}`,
    ],
  };
  if (context.config['dry-run']) return announce(context, report).then(() => 0);

  for (const { login, isNew } of listing)
    if (isNew) await setServed(accessOf(run), login, login.serves, context.signal);
  requireSameRules(
    plan,
    await untilListed(
      run,
      listing.map(({ login }) => login),
    ),
    () => true,
  );
  const password = newPassword();
  await announce(context, report, [{ role: to, password }]);
  const login = { role: to, verifier: scramHash(password) };
  await askPrimary(run, { kind: 'rotate', role: name, login, by: requester(), entry }).catch(
    (cause: unknown) => {
      throw new PgcmError('unavailable', `the new password may not be set. Run this command again`, {
        cause,
      });
    },
  );
  const after = await surveyPrimary(run);
  requireOffered(after, plan.from.isOffered ? [to] : []);
  await untilCopied(run, hosts, after.revision);
  return conclude(context, 'Done: the running PgBouncers have the change.');
}

function extended(login: HostLogin, role: string): { readonly login: HostLogin; readonly isNew: boolean } {
  const serves = [...new Set([...login.serves, role])];
  const why = whyNotServable(serves);
  if (why !== undefined) throw new PgcmError('refused', `${hostNameOf(login)} cannot serve ${role}: ${why}`);
  return { login: { ...login, serves }, isNew: !login.serves.includes(role) };
}

async function untilListed(run: DatabaseRun, logins: readonly HostLogin[]): Promise<DatabaseSurvey> {
  let survey = await surveyPrimary(run);
  const areListed = async (): Promise<boolean> => {
    if (logins.every(({ hash, role, serves }) => !hash || survey.lists[role] === JSON.stringify(serves)))
      return true;
    survey = await surveyPrimary(run);
    return false;
  };
  if (
    await until(
      areListed,
      { what: "waiting for the hosts' lists", every: 200, limit: LISTS_LIMIT },
      run.context.signal,
    )
  )
    return survey;
  throw new PgcmError(
    'timed-out',
    "the primary has not applied the hosts' new lists. See pgcm status, and then run this command again",
  );
}

function withPoolsOf(from: string, to: string, spec: Spec): Spec {
  return ['pool-size', 'pool-mode'].reduce(
    (one, setting) => withPoolSetting(one, `role.${to}.${setting}`, spec.pools?.[`role.${from}.${setting}`]),
    spec,
  );
}

function describe(plan: RotationPlan): readonly string[] {
  const { set, reset } = settingChanges(plan);
  const named = ({ name, database }: (typeof set)[number]): string =>
    database ? `${name} in ${database}` : name;
  return [
    plan.second === undefined ? `role created: ${plan.to}` : `new password: ${plan.to}`,
    ...(set.length === 0 ? [] : [`set for ${plan.to}: ${set.map(named).join(', ')}`]),
    ...(reset.length === 0
      ? []
      : [`reset for ${plan.to}, as ${plan.from.name} lacks it: ${reset.map(named).join(', ')}`]),
  ];
}

function connectionOf({ first, to }: RotationPlan, { databases }: DatabaseSurvey): ServiceConnection {
  const own = databases.filter(({ roles }) => roles.includes(first.name));
  const purpose = SERVICE_ROLES.find((one) => one.purpose === first.madeAs)?.purpose ?? 'application';
  return { database: own.length === 1 ? (own[0]?.name ?? '') : '', role: to, purpose };
}
