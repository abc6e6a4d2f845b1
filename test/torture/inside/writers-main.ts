/**
 * Generates the load for the torture test. This program runs on the client host, and starts database clients that write
 * continuously.
 * Usage: writers-main.js CONFIG (WritersConfig as JSON)
 */
import { Emitter, stopSignal } from '../../../bench/inside/emit.js';
import type { WritersConfig } from '../records.js';
import { Writer } from './writer.js';

const config = JSON.parse(process.argv[2] ?? '') as WritersConfig;
const stop = stopSignal(config.seconds);
const emitter = new Emitter();
const writers = config.targets
  .flatMap((target) => Array.from({ length: target.clients }, () => target))
  .map((target, number) => new Writer(number, target, config, (record) => emitter.emit(record)));
emitter.emit({ kind: 'started' });
await Promise.all(writers.map((writer) => writer.run(stop)));
emitter.emit({ kind: 'ended' });
emitter.end();
// Exit explicitly. Otherwise an open connection to a hanging server would keep this process alive.
process.exit(0);
