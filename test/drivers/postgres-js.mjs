// postgres.js, with its pool.
import postgres from 'postgres';
import { runWorkers } from './rounds.mjs';

const connection = {
  search_path: 'tenant',
  default_transaction_isolation: 'repeatable read',
  statement_timeout: 47_000,
};
const sql = postgres(process.env.DATABASE_URL, process.env.OWN_SETTINGS ? { connection } : {});

await runWorkers(async (worker, n) => {
  await sql.begin((tx) => tx`insert into written (client, worker, n) values ('postgresjs', ${worker}, ${n})`);
  const [row] = await sql`select client || ':' || n as result from written
    where client = 'postgresjs' and worker = ${worker} and n = ${n}`;
  return row?.result;
});
