/**
 * Runs the benchmark clients, which insert rows. This program runs on the client host. Its only argument is a
 * LoadConfig as JSON.
 */
import { inLanes } from '../../src/util/tasks/lanes.js';
import { machineClock } from '../common/clock.js';
import type { LoadConfig, LoadRecord } from '../load/records.js';
import { Emitter, stopSignal } from './emit.js';
import { connectIdle } from './idle-client.js';
import { LoadClient } from './load-client.js';

const config = JSON.parse(process.argv[2] ?? '') as LoadConfig;
const stop = stopSignal(config.seconds);
const emitter = new Emitter();
const emit = (record: LoadRecord): void => emitter.emit(record);
const targetOf = config.targets.flatMap((target) => Array.from({ length: target.clients }, () => target));
const clients = targetOf.map((target, number) => new LoadClient(number, target, config, emit));
const idleTargets = config.targets.flatMap((target) =>
  Array.from({ length: target.idle ?? 0 }, () => target),
);
const farewells: (() => Promise<void>)[] = [];

await inLanes(idleTargets, 4, stop, async (target) => {
  farewells.push(await connectIdle(target, targetOf.indexOf(target), emit));
});
await Promise.all(clients.map((client) => client.connect()));
emitter.emit({ kind: 'started', at: machineClock() });
let stopped = 0;
stop.addEventListener('abort', () => (stopped = machineClock()), { once: true });
await Promise.all(clients.map((client) => client.run(stop)));
await Promise.all(farewells.map((farewell) => farewell()));
emitter.emit({ kind: 'ended', stopped, at: machineClock() });
emitter.end();
