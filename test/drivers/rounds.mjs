// The three workers of a JavaScript client.
import { setTimeout as delay } from 'node:timers/promises';

/** @param {(worker: number, n: number) => Promise<string>} writeAndRead */
export async function runWorkers(writeAndRead) {
  /** @param {number} worker */
  async function work(worker) {
    for (let n = 1; ; n++) {
      try {
        console.log(`ok ${worker} ${n} ${await writeAndRead(worker, n)}`);
      } catch (error) {
        console.log(`error ${worker} ${n} ${JSON.stringify(String(error))}`);
      }
      await delay(Number(process.env.REST_MS));
    }
  }
  await Promise.all([1, 2, 3].map(work));
}
