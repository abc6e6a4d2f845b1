import type { CommandText } from '../command-text.js';

export const inspectTexts: Readonly<Record<'clients' | 'logs' | 'psql', CommandText>> = {
  clients: { summary: 'show the clients of all hosts and endpoints', about: [] },
  logs: { summary: 'show the logs of all members, in the order of time', about: [] },
  psql: { summary: 'open psql as the superuser on the primary', about: [] },
};

export const inspectUsages = {
  clients: { examples: ['pgcm clients'], options: [] },
  logs: { examples: ['pgcm logs'], options: [] },
  psql: { examples: ['pgcm psql'], options: [] },
} as const;
