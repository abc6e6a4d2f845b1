// graphile-worker, with four workers. It prints the number of each job that it runs.
import { setTimeout as delay } from 'node:timers/promises';
import { run } from 'graphile-worker';

const runner = await run({
  connectionString: process.env.DATABASE_URL,
  concurrency: 4,
  // A queue that polls would also work if LISTEN did not.
  ...(process.argv[2] === 'listen' && { pollInterval: 3_600_000 }),
  taskList: { count: ({ n }) => delay(20).then(() => console.log(`job ${n}`)) },
});
console.log('ready');
await runner.promise;
