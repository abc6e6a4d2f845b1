/** Runs the awkward crowd until SIGTERM, and prints LoadRecords. The only argument is a CrowdConfig as JSON. */
import { untilAborted } from '../../src/util/time/deadline.js';
import { machineClock } from '../common/clock.js';
import { Crowd, type CrowdConfig } from '../crowd/crowd.js';
import { Emitter, stopSignal } from './emit.js';

const stop = stopSignal(3_600);
const emitter = new Emitter();
const crowd = new Crowd(JSON.parse(process.argv[2] ?? '') as CrowdConfig, (record) => emitter.emit(record));
try {
  await crowd.start();
  emitter.emit({ kind: 'started', at: machineClock() });
  await untilAborted(stop);
  const stopped = machineClock();
  await crowd.prove();
  await crowd.stop();
  emitter.emit({ kind: 'ended', stopped, at: machineClock() });
} finally {
  emitter.end();
}
