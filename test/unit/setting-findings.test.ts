import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { ConfiguredSetting, ServerCheckup } from '../../src/domain/checks/checkup.js';
import { all, judge, names, on, type Change } from '../fakes/checkup-cases.js';
import { memberReport } from '../fakes/checkup.js';
import { assertFound } from '../support/found.js';

const [ALTERED, OWN] = ['/data/postgresql.auto.conf', '/data/postgresql.conf'];

const line = (name: string, value: string, file: string, more = {}): ConfiguredSetting => ({
  ...{ name, value, file, isChecksum: false, needsRestart: false, isUnloaded: false },
  ...more,
});

const has = (
  member: string,
  lines: readonly ConfiguredSetting[],
  more: Partial<ServerCheckup> = {},
): Change => on(member, { configured: [line('timezone', 'UTC', OWN), ...lines], settings: lines, ...more });

const native: Change = (facts) => ({
  ...facts,
  coordination: {
    kind: 'answer',
    value: { reports: names.map((name) => memberReport(name, { obeys: true })) },
  },
});

async function found(...changes: readonly Change[]) {
  const { status } = await judge(all(...names.map((name) => has(name, [])), ...changes));
  return status.filter(({ kind }) => kind === 'settings-differ' || kind === 'pending-restart');
}

const pending = { settings: [], pendingRestart: [{ name: 'wal_buffers', overridden: false }] };
const buffers = line('wal_buffers', '24MB', ALTERED, { needsRestart: true });

describe('the advice for a setting that differs', () => {
  it('is no plain restart if only one member has the new value', async () => {
    assertFound(await found(native, has('pg01', [buffers], pending)), [
      'setting-differs-outside-spec',
      [],
      { source: 'pg01', assignment: 'wal_buffers=24MB', needsRestart: true, resets: [] },
    ]);
  });

  it('is a plain restart if all have it, also when some use it already', async () => {
    const restarted = ['pg02', 'pg03'].map((name) => has(name, [buffers]));
    assertFound(await found(native, has('pg01', [buffers], pending), ...restarted), [
      'setting-needs-restart',
      ['pg01'],
    ]);
  });

  it('first resets the other values from ALTER SYSTEM', async () => {
    const changes = [
      has('pg01', [line('work_mem', '8MB', ALTERED)]),
      has('pg03', [line('work_mem', '9MB', ALTERED)]),
    ];
    assertFound(await found(native, ...changes), [
      'setting-differs-outside-spec',
      [],
      { assignment: 'work_mem=8MB', resets: ['pg03'] },
    ]);
  });

  it('names the file of a hidden value, and never sets its checksum', async () => {
    const hidden = line('restore_command', '(hidden)', OWN, { isChecksum: true });
    assertFound(await found(native, has('pg02', [hidden])), [
      'setting-differs-outside-spec',
      [],
      { assignment: 'restore_command=VALUE', file: OWN },
    ]);
  });

  it('does not name pgcm config where that would refuse', async () => {
    assertFound(await found(native, has('pg02', [line('ssl', 'on', ALTERED)])), ['setting-differs', []]);
    assertFound(await found(has('pg02', [line('work_mem', '8MB', ALTERED)])), ['setting-differs', []]);
  });

  it('does not take the silence of an older daemon for a default', async () => {
    const changes = [has('pg01', [buffers], pending), on('pg02', pending), on('pg03', pending)];
    assert.deepEqual(
      new Set((await found(native, ...changes)).map(({ code }) => code)),
      new Set(['setting-needs-restart']),
    );
  });
});
