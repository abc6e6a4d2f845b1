import type { CommandText } from '../command-text.js';

export const databaseTexts: Readonly<Record<'database', CommandText>> = {
  database: { summary: 'add a database with its roles, or change a password', about: [] },
};

export const databaseUsages = { database: { examples: ['pgcm database add shop'], options: [] } } as const;

export const databaseActions = {} as const;
