// postgres.js, with its pool.
import { setTimeout as delay } from 'node:timers/promises';
import postgres from 'postgres';

const sql = postgres(process.env.DATABASE_URL);

/** @param {number} worker */
async function work(worker) {
  for (let n = 1; ; n++) {
    try {
      await sql.begin(
        (tx) => tx`insert into written (client, worker, n) values ('postgresjs', ${worker}, ${n})`,
      );
      const [row] = await sql`select client || ':' || n as result from written
        where client = 'postgresjs' and worker = ${worker} and n = ${n}`;
      console.log(`ok ${worker} ${n} ${row?.result}`);
    } catch (error) {
      console.log(`error ${worker} ${n} ${JSON.stringify(String(error))}`);
    }
    await delay(Number(process.env.REST_MS));
  }
}

await Promise.all([1, 2, 3].map(work));
