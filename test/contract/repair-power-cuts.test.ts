/** Cuts the power before each sync of a rewind and of a copy. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { untilDropped } from '../../src/adapters/postgres/disk/places.js';
import type { ServerOptions } from '../../src/adapters/postgres/options.js';
import { findProcesses, isAlive, sendSignal } from '../../src/adapters/postgres/process/processes.js';
import { PostgresServer } from '../../src/adapters/postgres/server.js';
import { eventually } from '../support/eventually.js';
import { mayReplace } from '../support/permits.js';
import { seededShare } from '../support/share.js';
import type { CutRepair } from './cut-repair.js';
import { MemberDisks } from './losing-disks.js';
import { runProgram } from './postgres-data.js';
import { RootShell } from './root-shell.js';
import type { Member } from './server-member.js';
import { diverge, Members, startAsStandbyOf } from './server-members.js';
import { becomeServerUser } from './server-process.js';

const root = new RootShell();
becomeServerUser();
const never = new AbortController().signal;
const PROGRAM = fileURLToPath(new URL('cut-repair.js', import.meta.url));
const CONTENT = `SELECT md5(string_agg(n::text, ',' ORDER BY n)) FROM (TABLE t UNION ALL TABLE old UNION ALL TABLE new) AS rows`;

describe('a power cut during a repair, on disks that lose unsynced writes', () => {
  let members: Members;
  let old: Member;
  let next: Member;
  let disks: MemberDisks;
  let options: ServerOptions;
  before(async () => {
    members = await Members.prepare();
    ({ old, next } = await members.startPair());
    await old.ask('CREATE TABLE old AS SELECT generate_series(1, 20000) AS n');
    await old.ask('CHECKPOINT');
    await next.catchesUpWith(old);
    await diverge(old, next);
    // Each round begins with the same old data.
    next.configure('wal_keep_size = 10GB');
    await next.ask('SELECT pg_reload_conf()');
    await next.ask('CREATE TABLE new AS SELECT generate_series(1, 20000) AS n');
    await startAsStandbyOf(next, old);
    await old.end();
    for (const one of [old, next]) {
      mkdirSync(join(one.options.dataDirectory, 'log'));
      for (const name of ['same.log', `${one.options.member}.log`])
        writeFileSync(join(one.options.dataDirectory, 'log', name), one.options.member);
    }
    mkdirSync(old.options.stateDirectory, { recursive: true });
    disks = new MemberDisks(root, join(old.folder, 'disks'));
    await disks.make();
    options = { ...old.options, ...disks.places };
  });
  after(async () => {
    try {
      await new PostgresServer(options, members.log).stop('immediate', never);
    } finally {
      await disks.remove().finally(() => root.end());
      await members.remove();
    }
  });

  /** @returns the syncs up to the cut */
  async function cutAndRecover(work: CutRepair['work'], cut: CutRepair['cut']): Promise<readonly string[]> {
    await disks.fill(old.options);
    const plan: CutRepair = { options, from: next.upstream, work, cut };
    const { stdout } = await promisify(execFile)(process.execPath, [PROGRAM, JSON.stringify(plan)]);
    const running = await findProcesses(options.dataDirectory);
    await disks.cutPower(async () => {
      for (const { pid } of [...running, ...(await findProcesses(options.dataDirectory))])
        sendSignal(pid, 'SIGKILL');
      await eventually(() => !running.some(isAlive));
    });
    await recover(typeof cut === 'string');
    return stdout.trim().split('\n');
  }

  /** Does what the control loop would do, and checks the result. */
  async function recover(isRepaired: boolean): Promise<void> {
    const server = new PostgresServer(options, members.log);
    const { kind } = await server.look(never);
    assert.ok(kind === 'stopped' || (kind === 'unfinished' && !isRepaired), kind);
    if (kind === 'unfinished') await server.copy(next.upstream, () => undefined, never, mayReplace);
    await server.start(next.upstream, never);
    const comparison = async (): Promise<string> => (await server.compare(next.upstream, never)).kind;
    await eventually(async () => (await comparison()) !== 'unknown', { limit: 60_000 });
    if ((await comparison()) === 'differs') {
      assert.ok(!isRepaired, 'the repair was lost');
      await server.stop('fast', never);
      await server.rewind(next.upstream, never, mayReplace);
      await server.start(next.upstream, never);
    }
    await eventually(() => old.ask('SELECT 1').then(Boolean, () => false), { limit: 60_000 });
    await next.ask('INSERT INTO new VALUES (0)');
    await old.catchesUpWith(next);
    assert.equal(await old.ask(CONTENT), await next.ask(CONTENT));
    await server.stop('fast', never);
    runProgram('pg_checksums', ['--check', options.dataDirectory]);
    const logs = join(options.dataDirectory, 'log');
    assert.deepEqual(
      readdirSync(logs)
        .sort()
        .map((name) => [name, readFileSync(join(logs, name), 'utf8')]),
      [
        ['pg01.log', 'pg01'],
        ['same.log', 'pg01'],
      ],
    );
    await untilDropped(options);
    assert.deepEqual(readdirSync(dirname(options.dataDirectory)), ['data']);
  }

  for (const work of ['rewind', 'copy'] as const)
    it(`ends in a sound member with its own logs: ${work}`, async (t) => {
      await cutAndRecover(work, 'started');
      const steps = await cutAndRecover(work, 'repaired');
      for (const [index, name] of seededShare([...steps.entries()], 8))
        await t.test(`before sync ${index + 1} of ${steps.length}, of ${name}`, async () => {
          await cutAndRecover(work, index + 1);
        });
    });
});
