import assert from 'node:assert/strict';
import { appendFileSync, existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { PgBackRest } from '../../src/adapters/pgbackrest/pgbackrest.js';
import { create } from '../../src/adapters/postgres/data/create.js';
import type { BackupPolicy, Repository } from '../../src/domain/backup/backup.js';
import { EMPTY_SPEC } from '../../src/domain/operations/spec.js';
import { SiteReader } from '../../src/operations/backup/site-reader.js';
import { SITE_RECORD } from '../../src/operations/backup/site-record.js';
import { startCopy } from '../../src/operations/restore/copies.js';
import { restoreFirstMember, describeFirstMember } from '../../src/operations/restore/first-member.js';
import { MemberData } from '../../src/operations/restore/member-data.js';
import { findRoute } from '../../src/operations/restore/route.js';
import { killRestored } from '../../src/operations/restore/separate-server.js';
import { eventually } from '../support/eventually.js';
import { Member } from './server-member.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();
const { signal } = new AbortController();
const onProgress = (): void => undefined;
const target = { kind: 'end' } as const;
const policy = { keep: '9' } as BackupPolicy;
const PRELOAD = 'shared_preload_libraries = pg_stat_statements\n';
const LIBRARIES = 'SHOW shared_preload_libraries';

describe('the settings that restored data depends on', () => {
  let live: Member;
  let stranger: Member;
  let tool: PgBackRest;
  let repository: Repository;
  let system: string;
  const at = (name: string): string => join(live.folder, name);
  beforeEach(async () => {
    live = await Member.make('pg01');
    stranger = await Member.make('new1');
    system = await create(live.options, signal);
    tool = new PgBackRest(live.options);
    repository = { id: 'r', options: { path: at('repository') }, authority: '' };
    await tool.configure(repository, policy);
    live.configure(
      `archive_command = 'pgbackrest --config=${at('state/pgbackrest.conf')} --stanza=pgcm archive-push %p'`,
    );
    await live.start();
    await live.promote();
    await tool.createStanza(signal);
  });
  afterEach(async () => {
    await killRestored(at('copy/data'));
    await live.remove();
    await stranger.remove();
  });

  const backUp = (): Promise<void> => tool.backUp(true, 'UTC0', onProgress, signal);

  async function restartWith(settings: string): Promise<void> {
    live.configure(settings);
    await live.end();
    await live.start();
    await live.promote();
    const host = { syncMode: 'async', syncStandbys: 1, bouncer: () => Promise.resolve(undefined) } as const;
    await tool.writeText(
      SITE_RECORD,
      await new SiteReader(live.options, host).read(
        { ...EMPTY_SPEC, pools: { 'client-tls': 'require' } },
        signal,
      ),
      signal,
    );
  }

  async function copyOnStranger() {
    const route = await findRoute(tool, target, signal);
    const { server, warnings } = await startCopy(
      { options: stranger.options, tool, folder: at('copy'), route, onProgress },
      signal,
    );
    const ask = async (sql: string): Promise<unknown> =>
      Object.values((await server.query(sql, signal))[0] ?? {})[0];
    return { ask, warnings };
  }

  async function createOnStranger(): Promise<void> {
    const source = { repository, policy, target, isForced: true, onProgress };
    await restoreFirstMember(stranger.options, { kind: 'empty' }, source, signal);
    const { spec, notes } = await describeFirstMember(stranger.options, policy, signal);
    assert.equal(spec.settings['shared_preload_libraries'], 'pg_stat_statements');
    assert.deepEqual(spec.pools, { 'client-tls': 'require' });
    assert.match(notes.join('\n'), /has added .*pg_stat_statements/);
    await stranger.start();
    assert.equal(await stranger.ask(LIBRARIES), 'pg_stat_statements');
  }

  for (const [place, files] of Object.entries({
    'an included file': { 'postgresql.conf': "include 'site.conf'\n", 'site.conf': PRELOAD },
    'a file whose include this host lacks': { 'postgresql.conf': `include '/absent.conf'\n${PRELOAD}` },
    'ALTER SYSTEM': {
      'pgcm.conf': 'shared_preload_libraries = auto_explain\n',
      'postgresql.auto.conf': PRELOAD,
    },
  })) {
    it(`come from the backup: ${place}`, async () => {
      for (const [name, text] of Object.entries(files)) appendFileSync(at(`data/${name}`), text);
      await backUp();
      const { ask, warnings } = await copyOnStranger();
      assert.equal(await ask(LIBRARIES), 'pg_stat_statements');
      assert.deepEqual(warnings, []);
    });
  }

  it('include those that were set after the backup', async () => {
    await live.ask('ALTER SYSTEM SET track_commit_timestamp = off');
    await backUp();
    await live.ask('ALTER SYSTEM SET track_commit_timestamp = on');
    await restartWith(`${PRELOAD}max_prepared_transactions = 20`);
    await live.ask('CREATE TABLE t AS SELECT 1');
    await live.ask("BEGIN; CREATE TABLE u (); PREPARE TRANSACTION 'open'");
    const segment = String(await live.ask('SELECT pg_walfile_name(pg_switch_wal())'));
    await eventually(() => existsSync(at(`data/pg_wal/archive_status/${segment}.done`)), { limit: 30_000 });
    const { ask } = await copyOnStranger();
    assert.equal(await ask(LIBRARIES), 'pg_stat_statements');
    assert.equal(await ask('SELECT gid FROM pg_prepared_xacts'), 'open');
    assert.equal(await ask('SELECT pg_xact_commit_timestamp(xmin) IS NOT NULL FROM public.t'), true);
    await createOnStranger();
    assert.equal(await stranger.ask('SHOW track_commit_timestamp'), 'on');
  });

  it('reach a new cluster even if the backup has no postgresql.conf', async () => {
    await restartWith(PRELOAD);
    rmSync(at('data/postgresql.conf'));
    await backUp();
    await createOnStranger();
  });

  it('do not stop a restore if a library is missing or broken', async () => {
    writeFileSync(at('broken.so'), '');
    live.configure(`shared_preload_libraries = 'absent, ${at('broken')}, pg_stat_statements'`);
    await backUp();
    const { ask, warnings } = await copyOnStranger();
    assert.equal(await ask(LIBRARIES), 'pg_stat_statements');
    assert.match(warnings.join('\n'), /^.*could not preload absent .*\n.*could not preload \S+broken .*$/);
  });

  it('are named if the cluster goes back to data with a library that it has removed', async () => {
    live.configure(PRELOAD);
    await backUp();
    live.configure('shared_preload_libraries = auto_explain');
    const restore = { id: 'a', target, record: { system, timeline: 2, highest: 2 }, isForced: false };
    const warnings = await new MemberData(live.options, tool).prepare(restore, onProgress, signal);
    assert.match(
      warnings.join('\n'),
      /no longer preloads pg_stat_statements.*=auto_explain,pg_stat_statements/,
    );
  });
});
