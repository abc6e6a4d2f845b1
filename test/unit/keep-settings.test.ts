import assert from 'node:assert/strict';
import { appendFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { keepSettings } from '../../src/adapters/postgres/settings/keep-settings.js';
import type { ServerOptions } from '../../src/adapters/postgres/options.js';
import { FakeLog } from '../fakes/log.js';

it('an ALTER SYSTEM during the check of the settings is not undone', async (t) => {
  const dataDirectory = mkdtempSync(join(tmpdir(), 'pgcm-settings-'));
  t.after(() => rmSync(dataDirectory, { recursive: true }));
  const write = (line: string): void =>
    appendFileSync(join(dataDirectory, 'postgresql.auto.conf'), `${line}\n`);
  write("pgcm.copy_slots = 'on'");
  write("hot_standby_feedback = 'oN'");
  const statements: string[] = [];
  const query = (sql: string) => {
    statements.push(sql);
    if (!sql.includes('FROM pg_settings WHERE name IN')) return Promise.resolve([]);
    write("hot_standby_feedback = 'on'");
    const names = ['synchronous_standby_names', 'hot_standby_feedback'];
    return Promise.resolve(names.map((name) => ({ name, setting: 'on', context: 'sighup', recovery: true })));
  };
  const options = { dataDirectory, member: 'pg02' } as ServerOptions;
  await keepSettings(
    options,
    { query },
    { role: 'standby', from: undefined },
    { isGuarded: false, log: new FakeLog() },
  );
  const changed = statements.filter((sql) => sql.startsWith('ALTER SYSTEM')).join();
  assert.match(changed, /sync_replication_slots/);
  assert.doesNotMatch(changed, /hot_standby_feedback/);
});
