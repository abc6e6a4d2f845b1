import type { ConfigOf } from '../../config/options.js';
import type { Address } from '../../domain/address.js';
import { PgcmError } from '../../domain/errors.js';
import type { Bouncer } from '../../domain/routing/bouncer.js';
import { askClients } from '../../adapters/postgres/client/clients.js';
import type { Session } from '../../adapters/postgres/client/connection.js';
import type { PostgresTls } from '../../adapters/postgres/client/login.js';
import { RoundLogin } from '../../adapters/postgres/client/round-login.js';
import type { PostgresRouteProbe } from '../../adapters/postgres/client/route-probe.js';
import type { Milliseconds } from '../../domain/time.js';
import type { LoginSource } from '../../domain/routing/renewal.js';
import { glanceAtLogins, loginMarks } from '../../adapters/postgres/roles/login-marks.js';
import { proxyRounds } from '../../util/tasks/rounds.js';
import { nextBeat } from '../../util/time/beat.js';
import { monotonic } from '../../util/time/clock.js';
import { runWithDeadline } from '../../util/time/deadline.js';
import { consoleUsersOf } from './console-users.js';
import type { ProxyParts } from './daemon.js';
import { RuleCopy } from './rules.js';
import type { ClientListOptions } from '../../proxy/pools/client-list.js';

const POOLS_LIMIT: Milliseconds = 200;

export interface ClientSources {
  readonly tls: PostgresTls | undefined;
  readonly probe: Pick<PostgresRouteProbe, 'borrow'> | undefined;
  /** All PgBouncers of this host. */
  readonly bouncers: readonly Pick<Bouncer, 'pools'>[];
  readonly changes?: ClientListOptions['changes'];
}

/**
 * How the proxy gets the roles and rules from the primary. While a PgBouncer has connections to PostgreSQL, each round
 * logs in anew, which shows whether these could be replaced (`areLoginsSlow`). Otherwise the probe's connection will do.
 */
export function clientList(
  config: ConfigOf<'proxy'>,
  { tls, probe, bouncers, changes }: ClientSources,
): ProxyParts['clients'] {
  const { 'pgbouncer-users-file': file, 'probe-user': user } = config;
  const hasRules = config['pgbouncer-hba-file'] !== '';
  if (file === '' && hasRules) throw new PgcmError('usage', 'pgbouncer-hba-file needs pgbouncer-users-file');
  if (file === '') return undefined;
  let round: { readonly login: RoundLogin; readonly isIdle: Promise<boolean> } | undefined;
  const sessionAt = (primary: Address, signal: AbortSignal): Session => {
    round ??= { login: loginAt(primary, config, tls), isIdle: areIdle(bouncers, signal) };
    const { login: own, isIdle } = round;
    return {
      query: async (sql) =>
        ((await isIdle) ? await probe?.borrow(primary, sql, signal) : undefined) ??
        own.step(signal, (connection) => connection.query(sql)),
    };
  };
  const [rules, admin] = [new RuleCopy(config), config['pgbouncer-user']];
  return {
    file,
    changes,
    admin: { name: admin, secret: config['pgbouncer-password'] },
    ask: (primary, signal) => askClients(sessionAt(primary, signal), user),
    logOut() {
      round?.login.close();
      round = undefined;
    },
    consoleUsers: (signal) => consoleUsersOf(config, signal),
    copyRules: hasRules
      ? (primary, roles, signal, change) =>
          rules.update(primary, sessionAt(primary, signal), { admin, roles }, signal, change)
      : undefined,
  };
}

/** How the proxy learns what has outdated its pools. Without the probe's connection, it asks only as often as for the roles. */
export function loginSource(
  config: ConfigOf<'proxy'>,
  tls: PostgresTls | undefined,
  probe: Pick<PostgresRouteProbe, 'borrow'>,
): LoginSource {
  const dueAt = new Map<string, Milliseconds>();
  const sessionAt = (primary: Address, signal: AbortSignal): Session => ({
    query: async (sql) => {
      const borrowed = await probe.borrow(primary, sql, signal);
      if (borrowed !== undefined) return borrowed;
      if (monotonic() < (dueAt.get(sql) ?? 0))
        throw new PgcmError('unavailable', 'the next login is not due');
      dueAt.set(sql, nextBeat(proxyRounds.roles));
      const login = loginAt(primary, config, tls);
      return login.step(signal, (connection) => connection.query(sql)).finally(() => login.close());
    },
  });
  return {
    glance: (primary, signal) => glanceAtLogins(sessionAt(primary, signal)),
    marks: (primary, signal) => loginMarks(sessionAt(primary, signal)),
  };
}

function loginAt(primary: Address, config: ConfigOf<'proxy'>, tls: PostgresTls | undefined): RoundLogin {
  return new RoundLogin({
    socketDir: primary,
    port: config['probe-port'],
    user: config['probe-user'],
    database: config['probe-database'],
    password: config['probe-password'],
    tls,
    timeout: config['pgbouncer-timeout'],
    mayBePooled: true,
  });
}

/** False if a PgBouncer does not say at once. Its silence must not look like a slow login. */
function areIdle(bouncers: ClientSources['bouncers'], signal: AbortSignal): Promise<boolean> {
  return runWithDeadline('asking PgBouncer for its pools', POOLS_LIMIT, signal, async (on) => {
    const pools = await Promise.all(bouncers.map((bouncer) => bouncer.pools(on)));
    return pools.flat().every(({ servers }) => servers === 0);
  }).catch(() => false);
}
