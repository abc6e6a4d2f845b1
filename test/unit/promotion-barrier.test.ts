import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import type { Connection } from '../../src/adapters/postgres/client/connection.js';
import type { ServerOptions } from '../../src/adapters/postgres/options.js';
import { guardPromotion } from '../../src/adapters/postgres/promotion/promotion-guards.js';
import { quoteText } from '../../src/adapters/postgres/settings/settings.js';
import { silentLog } from '../../src/domain/log.js';
import { barrierAround } from '../../src/domain/replication/synchronous-names.js';

const barrier = barrierAround([]);
const restored = [
  `ALTER SYSTEM SET synchronous_standby_names = ${quoteText(barrier)}`,
  'SELECT pg_reload_conf()',
];

for (const [what, inFile, inUse, expected] of [
  ['restores the barrier if only the file lacks it, because any reload would end it', '', barrier, restored],
  ['restores the barrier if only the server lacks it', barrier, '', restored],
  ['restores the barrier if both lack it', 'pg02', 'pg02', restored],
  ['writes nothing if both have the barrier', barrier, barrier, []],
] as const)
  it(`a promotion ${what}`, async (t) => {
    const dataDirectory = mkdtempSync(join(tmpdir(), 'pgcm-barrier-'));
    t.after(() => rmSync(dataDirectory, { recursive: true }));
    writeFileSync(join(dataDirectory, 'postgresql.auto.conf'), `synchronous_standby_names = '${inFile}'\n`);
    const changes: string[] = [];
    const query = (sql: string): Promise<readonly object[]> => {
      if (/ALTER SYSTEM|pg_reload_conf/.test(sql)) changes.push(sql);
      return Promise.resolve(sql.includes('pg_is_in_recovery') ? [{ recovery: true, names: inUse }] : []);
    };
    const options = { member: 'pg01', dataDirectory } as ServerOptions;
    assert.ok(await guardPromotion(options, { query } as unknown as Connection, silentLog, t.signal));
    assert.deepEqual(changes, expected);
  });
