// Knex, with its pool and node-postgres.
import knex from 'knex';
import { runWorkers } from './rounds.mjs';

const connectionString = process.env.DATABASE_URL;
const ownSettings = {
  searchPath: ['tenant'],
  connection: {
    connectionString,
    statement_timeout: 47_000,
    options: String.raw`-c default_transaction_isolation=repeatable\ read`,
  },
};
const db = knex({ client: 'pg', connection: connectionString, ...(process.env.OWN_SETTINGS && ownSettings) });

await runWorkers(async (worker, n) => {
  const key = { client: 'knex', worker, n };
  await db.transaction((tx) => tx('written').insert(key));
  const row = await db('written').where(key).first('client', 'n');
  return `${row?.client}:${row?.n}`;
});
