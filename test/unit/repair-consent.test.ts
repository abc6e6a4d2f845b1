// A consent that outlives its repair would give up the commits of the next failover too.
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { DataRepair, type DataRepairOptions } from '../../src/member/act/data-repair.js';
import type { LocalView } from '../../src/member/observe/local-view.js';
import { FakeLog } from '../fakes/log.js';
import { commits, walParts } from '../fakes/own-wal.js';

for (const [way, stream] of Object.entries({
  rewind: {},
  copy: { needsCopy: true },
  restore: { lacksWalAfter: 1n },
}))
  it(`the consent to lose commits ends with a ${way}`, async () => {
    const parts = walParts();
    parts.wal.note = { ...commits(3), isGivenUp: true };
    const done: string[] = [];
    const step = (name: string) => (): Promise<boolean> => Promise.resolve(done.push(name) > 0);
    const record = { primary: 'pg01', timeline: 3, entitled: new Map() };
    const ignore = (): void => undefined;
    const options = {
      member: 'pg02',
      shared: {
        trusted: record,
        coordination: { spec: { backup: { isOn: true } }, backups: { state: { backups: [{}] } } },
        upstream: (name: string) => ({ name }),
        see: ignore,
      },
      observer: { ...parts, stream },
      server: {
        stop: ignore,
        rewind: step('rewind'),
        copy: step('copy'),
        replacing: (work: () => unknown) => work(),
      },
      store: { read: () => ({ kind: 'record', record }), write: () => ({ kind: 'made' }) },
      backups: () => ({ configure: ignore, data: { fill: step('restore') } }),
      onReport: ignore,
      onIteration: ignore,
      log: new FakeLog(),
    };
    const repair = new DataRepair(options as unknown as DataRepairOptions, () => false);
    await repair.repair('pg01', { state: 'standby' } as LocalView, new AbortController().signal);
    assert.deepEqual([done, parts.wal.note], [[way], undefined]);
  });
