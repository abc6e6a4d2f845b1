/** The roles, the table and the pools that the awkward crowd needs. It works in the database app. */
import { scramHash } from '../../src/util/crypto/scram.js';

export const PASSWORD = 'awkward';

/** The number of connections that each limited role, database and pool allows. */
export const LIMIT = 3;

const limitedRoles = ['crowd_limited', 'crowd_rare'] as const;
const roles = ['crowd', 'crowd_impatient', 'crowd_guest', 'crowd_idle', ...limitedRoles] as const;

export type CrowdRole = (typeof roles)[number];
export type CrowdDatabase = 'app' | 'crowd_small' | 'crowd_shared';

/** The salt is fixed, so that every server and every PgBouncer has the same secret. */
const secret = scramHash(PASSWORD, btoa('an awkward crowd'));

export const DROP_CROWD = `select pg_terminate_backend(pid) from pg_stat_activity where usename = any('{${roles.join()}}');
  drop table if exists crowd_rows; drop role if exists ${roles.join()}`;

export const CREATE_CROWD = [
  DROP_CROWD,
  ...roles.map((role) => `create role ${role} login password '${secret}' in role app`),
  ...limitedRoles.map((role) => `alter role ${role} connection limit ${LIMIT}`),
  'create table crowd_rows (id bigint generated always as identity primary key, number int)',
  'alter table crowd_rows owner to crowd',
].join(';\n');

/** The lines for PgBouncer's auth_file. */
export const CROWD_USERS = roles.map((role) => `"${role}" "${secret}"`).join('\n');

/** The lines for PgBouncer's section [databases], besides that of app. */
export function crowdPools(host: string, port = 5432): readonly string[] {
  const to = `host=${host} port=${port} dbname=app`;
  return [`crowd_small = ${to} pool_size=${LIMIT}`, `crowd_shared = ${to} max_db_connections=${LIMIT}`];
}

/** A shell command that gives an installed host the crowd's pools, or takes them away. */
export function poolsCommand(change: 'add' | 'remove'): string {
  const added = change === 'add' ? crowdPools('{{.Host}}') : [];
  const edits = ['/^crowd_/d', ...added.map((line) => `/^\\[databases\\]/a ${line}`)];
  return `sed -i ${edits.map((edit) => `-e '${edit}'`).join(' ')} /etc/pgbouncer/pgbouncer.ini.template &&
    systemctl restart pgcm-proxy`;
}
