import type { AccessRule } from '../../domain/checks/checkup.js';
import { secondLoginOf } from '../../domain/cluster/services.js';
import { OPEN_CLIENTS } from './required-tls.js';

/** Every host has the password of the role `app`. These lines stand in the member's own file, so any rule of `pgcm config` precedes them. */

const LOGINS = ['app', secondLoginOf('app')].join();

const CONFINED = [
  "# The role app enters only its own database. To open another: pgcm config set hba='hostssl DATABASE +app all scram-sha-256'",
  `hostssl    app  ${LOGINS}  all           scram-sha-256`,
  `host       app  ${LOGINS}  127.0.0.1/32  scram-sha-256`,
  `host       app  ${LOGINS}  ::1/128       scram-sha-256`,
  `host       all  ${LOGINS}  all           reject`,
];

/** Changes only the file of `pgcm create`, before `withRequiredTls`. */
export const withConfinedApp = (hba: string, newline: string): string =>
  hba.replace(/^.+$/gm, (line) => (line === OPEN_CLIENTS ? [...CONFINED, line].join(newline) : line));

export const confinesApp = ({ users, databases, method }: AccessRule): boolean =>
  method === 'reject' && users.join() === LOGINS && databases.join() === 'all';
