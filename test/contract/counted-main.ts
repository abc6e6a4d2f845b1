// Runs the real program. At each SIGUSR2, a daemon writes what it has done so far into the folder of its configuration.
import { createHook } from 'node:async_hooks';
import { appendFileSync, writeFileSync } from 'node:fs';
import { Socket } from 'node:net';
import { programFile } from '../../src/util/files/package-root.js';

const counts = { timerWakeUps: 0, fileCalls: 0, logins: 0, queries: 0, processes: 0 };
export type Counts = Readonly<typeof counts>;

const [, , command, , config = ''] = process.argv;
if (command === 'supervise' || command === 'proxy') {
  countEvents();
  countMessages();
  process.on('SIGUSR2', () => appendFileSync(`${config}.counts`, `${JSON.stringify(counts)}\n`));
  writeFileSync(`${config}.counts`, `${process.pid}\n`);
}
await import(programFile());

function countEvents(): void {
  const timers = new Set<number>();
  let idleTime = 0;
  createHook({
    init(id, type) {
      if (type === 'Timeout') timers.add(id);
      else if (type === 'PROCESSWRAP') counts.processes += 1;
      else if (/^(FSREQ|FILEHANDLECLOSEREQ)/.test(type)) counts.fileCalls += 1;
    },
    before(id) {
      if (!timers.has(id)) return;
      // Timers that fire within a few milliseconds count once.
      const { idle } = performance.eventLoopUtilization();
      if (idle - idleTime > 3) counts.timerWakeUps += 1;
      idleTime = idle;
    },
  }).enable();
}

/** Those to PostgreSQL and to PgBouncer. */
function countMessages(): void {
  const [VERSION_3, QUERY, SYNC] = [0x3_0000, 0x51, 0x53];
  Socket.prototype.write = new Proxy(Reflect.get(Socket.prototype, 'write'), {
    apply(write, socket, args: readonly unknown[]): unknown {
      const [bytes] = args;
      if (Buffer.isBuffer(bytes)) {
        if (bytes[0] === QUERY || bytes[0] === SYNC) counts.queries += 1;
        else if (bytes.length > 8 && bytes.readInt32BE(4) === VERSION_3) counts.logins += 1;
      }
      return Reflect.apply(write, socket, args);
    },
  });
}
