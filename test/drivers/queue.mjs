// graphile-worker. It prints the number of each job that it runs.
import { run } from 'graphile-worker';

const runner = await run({
  connectionString: process.env.DATABASE_URL,
  // The only setting that is not the default. A queue that polls would also work if LISTEN did not.
  pollInterval: 3_600_000,
  taskList: { count: ({ n }) => console.log(`job ${n}`) },
});
console.log('ready');
await runner.promise;
