import { usual, type CommandText } from '../command-text.js';

export const inspectTexts: Readonly<Record<'clients' | 'logs' | 'psql', CommandText>> = {
  clients: {
    summary: 'show the clients of all hosts and endpoints',
    about: [
      'Asks every PgBouncer and every member. Clients that are alike share a line, and those that wait come first. ' +
        'Run it on a database host.',
      'A filter keeps the clients whose FIELD has this VALUE, in which * stands for any text. The fields are host, ' +
        'endpoint, role, database, application, address, state, wait and tls.',
    ],
    statuses: [['0', 'the list is complete'], ['1', 'it lacks a host, or an unexpected error'], usual[2]],
  },
  logs: {
    summary: 'show the logs of all members, in the order of time',
    about: [
      'Merges the logs of PostgreSQL, pgcm supervise and pgcm proxy. With MEMBER, it asks only these members. ' +
        'Run it on a database host.',
    ],
    statuses: [
      ['0', 'the output is complete'],
      ['1', 'it lacks a member or was cut, or an unexpected error'],
      usual[2],
    ],
  },
  psql: {
    summary: 'open psql as the superuser on the primary',
    about: [
      'Run it as root on the primary. On another host, it names the primary. All arguments, from the first that ' +
        'is no option of pgcm, go to psql.',
    ],
    statuses: [
      ['0 to 3', 'the exit status of psql'],
      ['2', 'also if psql was not started'],
    ],
  },
};

export const inspectUsages = {
  clients: {
    examples: ['pgcm clients', 'pgcm clients database=shop state=waiting', 'pgcm clients --watch'],
    options: ['verbose', 'watch', 'json'],
  },
  logs: {
    examples: ['pgcm logs --since 10m', 'pgcm logs pg02 --since 03:00 --until 03:05'],
    options: ['since', 'until', 'json'],
  },
  psql: { examples: ['pgcm psql', "pgcm psql shop -c 'TABLE orders'"], options: [] },
} as const;
