/** A program that repairs a member, and dies before its n-th sync. It prints the name of that step. */
import { readlinkSync, writeSync } from 'node:fs';
import { open, type FileHandle } from 'node:fs/promises';
import { basename } from 'node:path';
import { untilDropped } from '../../src/adapters/postgres/disk/places.js';
import type { ServerOptions } from '../../src/adapters/postgres/options.js';
import { PostgresServer } from '../../src/adapters/postgres/server.js';
import type { Upstream } from '../../src/domain/server.js';
import { FakeLog } from '../fakes/log.js';
import { mayReplace } from '../support/permits.js';

export interface CutRepair {
  readonly options: ServerOptions;
  readonly from: Upstream;
  readonly work: 'rewind' | 'copy';
  /** `repaired` is before the start of PostgreSQL. */
  readonly cut: number | 'repaired' | 'started';
}

const { options, from, work, cut } = JSON.parse(process.argv[2] ?? '') as CutRepair;
const never = new AbortController().signal;

function step(name: string): void {
  writeSync(1, `${name}\n`);
}

const sample = await open('/');
await sample.close();
const prototype = Object.getPrototypeOf(sample) as { sync: (this: FileHandle) => Promise<void> };
const real = prototype.sync;
let count = 0;
prototype.sync = function () {
  step(basename(readlinkSync(`/proc/self/fd/${this.fd}`)));
  if ((count += 1) === cut) process.exit();
  return real.call(this);
};

const server = new PostgresServer(options, new FakeLog());
if (work === 'rewind') await server.rewind(from, never, mayReplace);
else await server.copy(from, () => undefined, never, mayReplace);
if (cut !== 'repaired') {
  await server.start(from, never);
  await untilDropped(options);
}
process.exit();
