// Adds jobs for queue.mjs, with node-postgres. It prints the number of each job, and ends at an error.
import { setTimeout as delay } from 'node:timers/promises';
import pg from 'pg';

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });

for (let n = 1; ; n++) {
  await pool.query("select graphile_worker.add_job('count', $1)", [{ n }]);
  console.log(`job ${n}`);
  await delay(Number(process.env.REST_MS));
}
