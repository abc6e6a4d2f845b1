import { interrupted, usual, type CommandText } from '../command-text.js';

export const databaseTexts: Readonly<Record<'database', CommandText>> = {
  database: {
    summary: 'add a database with its roles, or change a password',
    about: [
      'Run it on any database host. It returns when every PgBouncer has the change. If it fails, run it again. pgcm ' +
        'drops no database. See docs/databases.md.',
    ],
    statuses: [
      usual[0],
      ['1', 'not finished: run the same command again'],
      usual[2],
      ['3', 'refused'],
      interrupted,
    ],
  },
};

export const databaseUsages = {
  database: {
    examples: [
      'pgcm database add shop --network 10.0.0.0/24',
      'pgcm database list',
      'pgcm database rotate shop_app',
    ],
    options: [],
  },
} as const;

const CHANGE = ['dry-run', 'force', 'json'] as const;

export const databaseActions = {
  add: {
    argument: 'NAME...',
    summary: 'create a database with roles for migrations, application and reports',
    about:
      'The roles are NAME_owner, NAME_app and NAME_reader. Their passwords are shown once, or appended to a file. ' +
      'No other ordinary role can connect. A second run changes only the network and the pools.',
    example: 'shop --network 10.0.0.0/24',
    options: ['network', 'pool-mode', 'pool-size', 'passwords-file', ...CHANGE],
  },
  list: { summary: 'show the size, roles, pools and networks of each database', options: ['json'] },
  rotate: {
    argument: 'ROLE',
    summary: 'make a new password, while the old one keeps working',
    about:
      'A role has only one password. So the clients alternate between ROLE and ROLE_2, which acts as ROLE. The new ' +
      'login gets the settings, rules and pools of the present one. Move the clients to it, and then retire the other.',
    example: 'shop_app',
    options: ['passwords-file', ...CHANGE],
  },
  retire: {
    argument: 'ROLE',
    summary: 'end the old password after a rotation',
    about: 'It refuses while a client uses this login. With --force, such clients are disconnected.',
    example: 'shop_app',
    options: CHANGE,
  },
  renew: {
    argument: 'NAME...',
    summary: "replace the pools' connections to a database, on all hosts",
    about:
      'This drops the prepared statements that a migration has outdated. Sessions and open transactions go on. The proxies ' +
      'begin within a second, and the command does not wait for them.',
    example: 'shop',
    options: [],
  },
} as const;
