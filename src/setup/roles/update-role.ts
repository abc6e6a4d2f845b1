import { hostname } from 'node:os';
import type { Config } from '../../config/options.js';
import { isServed, PROXY_ROLE, type HostLogin } from '../../domain/cluster/host-logins.js';
import { describeError, hasCode, PgcmError } from '../../domain/errors.js';
import { oneLine } from '../../domain/one-line.js';
import { ConsoleClient } from '../../adapters/pgbouncer/console-connection.js';
import { textOf, type Row } from '../../adapters/postgres/client/connection.js';
import { PRIVILEGED_ROLES } from '../../adapters/postgres/roles/served-clients.js';
import { configuredEndpoints } from '../programs/endpoints.js';
import type { Step } from '../steps.js';
import { pooledConsole } from '../update/running-bouncer.js';
import { commandToServe } from './left-out.js';
import { closeSharedIfUnused, hostNameOf } from './logins.js';
import { appLogin, memberLogin, type OwnLogin } from './own-login.js';
import { hashOfPassword, isManaged, NEXT_PASSWORD, takeOwnRole } from './own-role.js';
import { onPrimary, proxyConfig, type AsProxy, type ThisProxy } from './primary-login.js';

export interface RolePlan {
  /** One line for each role whose connected clients would be refused, with the cure. Show these before the steps. */
  readonly refused: readonly string[];
  /** Empty if this host has its role. They come last, because they edit the configuration file. */
  readonly steps: readonly Step[];
  /** Why this host cannot get its role now. */
  readonly obstacle?: string;
}

/**
 * The part of `pgcm update-setup` that gives this host its own role in PostgreSQL. Changes nothing.
 * @param note receives what the administrator should read after the last step
 */
export async function planOwnRole(asProxy: AsProxy, note: (text: string) => void): Promise<RolePlan> {
  const step: Step = {
    what: 'give this host a role of its own in PostgreSQL, and restart pgcm proxy',
    run: () => asProxy((given) => update(given, note)),
  };
  try {
    return await asProxy(async (given) => {
      const config = await proxyConfig(given.signal);
      const { 'probe-user': user, 'probe-password': password } = config;
      const known = await loginOf(given, config)({});
      const isCurrent = !isManaged(user) || (user === known.role && known.hash === hashOfPassword(password));
      if (known.state === 'own' && isCurrent && !(await given.system.exists(NEXT_PASSWORD)))
        return { refused: [], steps: [] };
      return {
        refused: user === PROXY_ROLE ? await refusedClients(given, config, known) : [],
        steps: [step],
      };
    });
  } catch (error) {
    // The other steps need neither etcd nor the primary.
    if (!(error instanceof PgcmError) || hasCode(error, 'aborted')) throw error;
    return { refused: [], steps: [], obstacle: describeError(error) };
  }
}

const isMember = (config: Config): boolean => config['postgres-data-dir'] !== '';

const loginOf = (given: ThisProxy, config: Config): OwnLogin =>
  isMember(config)
    ? memberLogin(given, config['member-name'] || hostname().replace(/\..*/, ''))
    : appLogin(given);

async function update(given: ThisProxy, note: (text: string) => void): Promise<void> {
  const config = await proxyConfig(given.signal);
  await takeOwnRole(given, loginOf(given, config));
  const waiting = isMember(config) ? await closeSharedIfUnused(given, given.signal) : [];
  if (waiting.length > 0)
    note(
      `The shared password of ${PROXY_ROLE} works until pgcm update-setup has run on ${waiting.join(', ')}`,
    );
}

async function refusedClients(
  given: ThisProxy,
  config: Config,
  login: HostLogin,
): Promise<readonly string[]> {
  const clients = await connectedClients(config, given.signal);
  if (clients.size === 0) return [];
  const credentials = { user: config['probe-user'], password: config['probe-password'] };
  let rows: readonly Row[];
  try {
    rows = await onPrimary(given, config, credentials, (primary) => primary.query(PRIVILEGED_ROLES));
  } catch (error) {
    // The shared login may have ended, or may lack a privilege. Neither must keep this host from its own role.
    if (!hasCode(error, 'unavailable')) throw error;
    const check = `To see them, run on a database host: pgcm roles ${hostNameOf(login)}`;
    return [
      oneLine(`those of privileged roles, which pgcm cannot look up (${describeError(error)}). ${check}`),
    ];
  }
  const privileged = new Set(rows.map((row) => textOf(row['name'])));
  const refused = [...clients].filter(([role]) => !isServed(login.serves, role, privileged.has(role)));
  const cure = commandToServe(login, refused.map(([role]) => role)); // oxfmt-ignore
  return refused.map(([role, addresses]) =>
    oneLine(
      `the role ${role} from ${[...addresses].join(', ')}, because it is ${privileged.has(role) ? 'privileged' : "not on this host's list"}. ` +
        `To keep it, first run on a database host: ${cure}`,
    ),
  );
}

/** The addresses of each role's clients, on all endpoints. A PgBouncer that does not answer has none to lose. */
async function connectedClients(config: Config, signal: AbortSignal): Promise<Map<string, Set<string>>> {
  const pooled = pooledConsole(config);
  const clients = new Map<string, Set<string>>();
  for (const { port } of [pooled, ...(await configuredEndpoints(signal))]) {
    const rows = await new ConsoleClient({ ...pooled, port }).ask('SHOW CLIENTS', signal).catch(() => []);
    for (const { user, addr, database } of rows) {
      if (database === pooled.database || database === '(nodb)') continue;
      clients.set(textOf(user), (clients.get(textOf(user)) ?? new Set<string>()).add(textOf(addr)));
    }
  }
  return clients;
}
