import { hostname } from 'node:os';
import { ORDINARY, PROXY_ROLE, whyNotServable, type HostLogin } from '../../domain/cluster/host-logins.js';
import { PgcmError } from '../../domain/errors.js';
import { silentLog } from '../../domain/log.js';
import { oneLine } from '../../domain/one-line.js';
import { readSecrets } from '../../setup/certificates/cluster-secrets.js';
import { externalEtcdSettings } from '../../setup/programs/external-etcd.js';
import { untilApplied } from '../../setup/roles/applied.js';
import { readRoleFacts, whyLeftOut, type RoleFacts } from '../../setup/roles/left-out.js';
import { allLogins, hostNameOf, isLoginOf, setServed } from '../../setup/roles/logins.js';
import { System } from '../../setup/system.js';
import type { Command } from '../context.js';
import { columns } from '../text/format.js';
import { requireRoot } from '../setup/setup.js';
import { tellProxies } from '../rules/confirm.js';
import { connected } from '../connected.js';

export const run: Command<'roles'> = async ({ config, words = [], signal, stdout }) => {
  const [name, ...given] = words;
  const serves = [...new Set(given)];
  const wrong = whyNotServable(serves);
  if (wrong !== undefined) throw new PgcmError('usage', `pgcm roles: ${wrong}`);
  requireRoot('roles');
  const system = new System(signal);
  const secrets = await readSecrets(system);
  if (secrets === undefined)
    throw new PgcmError(
      'refused',
      `${hostname()} is no database host from pgcm init or pgcm join. Run this command on one`,
    );
  return connected({ config, log: silentLog }, async (etcd) => {
    const access = { etcd, isExternalEtcd: externalEtcdSettings(config) !== undefined, log: silentLog };
    const logins = await allLogins(access, signal);
    if (name === undefined) {
      stdout.write(`${overview(logins)}\nFor the roles that a host leaves out, run: pgcm roles HOST\n`);
      return 0;
    }
    const login = logins.find((one) => isLoginOf(one, name));
    if (login === undefined) {
      const known = logins.map(hostNameOf).sort().join(', ');
      throw new PgcmError('usage', `there is no host ${name}. These hosts have a PgBouncer: ${known}`);
    }
    const facts = await readRoleFacts(system, secrets.place);
    if (serves.length === 0) {
      stdout.write(describe(login, facts));
      return 0;
    }
    // An unquoted * brings the names of files, and would shut out every client.
    const unknown = serves.filter(
      (role) => role !== ORDINARY && !login.serves.includes(role) && !facts.some((one) => one.name === role),
    );
    if (unknown.length > 0)
      throw new PgcmError(
        'usage',
        `no role that can log in has the name ${unknown.join(', ')}, so the list of ${name} stays. Separate roles with blanks, and quote '*'`,
      );
    await setServed(access, login, serves, signal);
    const changed = { ...login, serves };
    stdout.write(describe(changed, facts));
    if (login.hash === undefined) return 0;
    if (!(await untilApplied(system, [changed], signal)))
      throw new PgcmError(
        'timed-out',
        `the list is stored, but PostgreSQL on ${hostname()} does not show it yet. The primary applies it when it can. See: pgcm status`,
      );
    for (const late of await tellProxies({ etcd, context: { config, log: silentLog, signal } }))
      stdout.write(`PgBouncer may still have earlier roles on ${oneLine(late)}. See: pgcm status\n`);
    return 0;
  });
};

const listOf = ({ serves }: HostLogin): string =>
  oneLine(serves.map((role) => (role === ORDINARY ? 'all ordinary roles' : role)).join(', ')) || 'no roles';

function overview(logins: readonly HostLogin[]): string {
  const row = (login: HostLogin): readonly string[] => {
    const rest = {
      own: [login.role, listOf(login)],
      shared: [PROXY_ROLE, 'also privileged roles, until you run there: pgcm update-setup'],
      left: ['-', 'nothing, because it has left'],
    };
    return [hostNameOf(login), ...rest[login.state]];
  };
  return `${columns(['HOST', 'LOGS IN AS', 'SERVES'], logins.map(row)).join('\n')}\n`;
}

function describe(login: HostLogin, facts: readonly RoleFacts[]): string {
  const name = hostNameOf(login);
  if (login.state === 'left') return `${name} has left the cluster, and serves no role.\n`;
  const leftOut = facts.flatMap((role) => {
    const why = whyLeftOut(login, role);
    return why === undefined ? [] : [`  ${oneLine(`${role.name}: ${why}`)}\n`];
  });
  const start = login.state === 'shared' ? `After pgcm update-setup has run there, ${name}` : name;
  return `${start} has this list: ${listOf(login)}.${leftOut.length > 0 ? ' It leaves out:' : ''}\n${leftOut.join('')}`;
}
