import assert from 'node:assert/strict';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, describe, it } from 'node:test';
import { WalSpool } from '../../src/adapters/postgres/archive/wal-spool.js';
import { adoptionsOfData, writeKnownPast } from '../../src/adapters/postgres/data/known-past-file.js';
import { historyName } from '../../src/adapters/postgres/wal/timeline-history.js';
import { isHarmless } from '../../src/domain/replication/recovery.js';
import { accountFor } from '../../src/operations/recovery/lost-data.js';
import { ownWal } from '../../src/operations/recovery/own-wal.js';
import { recoveryFiles } from '../../src/operations/recovery/places.js';
import { WalFiles } from '../../src/operations/recovery/wal-files.js';
import type { Member } from './server-member.js';
import { Members, startAsStandbyOf } from './server-members.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();
const never = new AbortController().signal;

describe('two timelines with the same number and the same fork', () => {
  let members: Members;
  before(async () => (members = await Members.prepare()));
  afterEach(() => members.removeAll());
  after(() => members.remove());

  /** Both commit the same statement, and then `first` is lost. */
  async function twins(
    beforeLoss?: (first: Member) => Promise<unknown>,
  ): Promise<{ first: Member; second: Member; timeline: number }> {
    const { old: first, next: second } = await members.startPair();
    await second.catchesUpWith(first);
    await first.end('SIGINT');
    await second.promote();
    writeFileSync(join(first.options.dataDirectory, 'standby.signal'), '');
    await first.start();
    await first.promote();
    for (const member of [first, second]) await member.ask('INSERT INTO t SELECT generate_series(1, 1000)');
    await second.ask('INSERT INTO t VALUES (0)');
    await beforeLoss?.(first);
    await first.end('SIGQUIT');
    const [own, theirs] = [
      await WalFiles.open(first.options, never),
      await WalFiles.open(second.options, never),
    ];
    assert.deepEqual(own.lineage, theirs.lineage);
    return { first, second, timeline: own.timeline };
  }

  it('differ in their WAL, and the spool loses only the files of the twin', async () => {
    const { first, second, timeline } = await twins();
    const { past, earlierData } = ownWal(first.options);
    const { twin, missing } = await past.compare(second.upstream, timeline, false, never);
    assert.deepEqual([twin, missing?.count, missing?.doubt], [timeline, 1, '']);
    assert.equal(await past.isTwinOf(second.upstream, never), true);

    const spool = (await WalSpool.of(first.options)) ?? assert.fail();
    for (const one of [timeline - 1, timeline]) await spool.addText(historyName(one), '');
    await past.isolate(timeline);
    assert.deepEqual(
      [await spool.names(), await earlierData.isMarked()],
      [[historyName(timeline - 1)], true],
    );
  });

  it('differ in a base backup that has not started yet, whatever the note of its past says', async () => {
    const copies: Member[] = [];
    const copyOf = async (source: Member): Promise<number> =>
      copies.push((await members.add(`pg0${copies.length + 3}`, source)).member);
    const { second, timeline } = await twins(copyOf);
    await copyOf(second);
    const { systemIdentifier: system } = (await WalFiles.open(second.options, never)).control;
    const found = [];
    for (const { options } of copies)
      for (const known of [timeline, timeline - 1]) {
        await writeKnownPast(options, { system, timeline: known, adoptions: [] });
        found.push((await ownWal(options).past.compare(second.upstream, timeline, false, never)).twin);
      }
    assert.deepEqual(found, [timeline, timeline, undefined, undefined]);
    const isTwin = copies.map(({ options }) => ownWal(options).past.isTwinOf(second.upstream, never));
    assert.deepEqual(await Promise.all(isTwin), [true, false]);
  });

  it('are not suspected of a standby that has streamed from the primary', async () => {
    const { old, next } = await members.startPair();
    await next.catchesUpWith(old);
    await old.end('SIGINT');
    await next.promote();
    await next.ask(`SELECT pg_create_physical_replication_slot('pg01', true)`);
    await startAsStandbyOf(next, old);
    await next.ask('INSERT INTO t VALUES (0)');
    await old.catchesUpWith(next);
    await old.end('SIGQUIT');
    const { past } = ownWal(old.options);
    assert.deepEqual(await past.compare(next.upstream, 2, false, never), {});
    assert.equal(await past.isTwinOf(next.upstream, never), false);
  });

  it('are not taken for one after a recovery, whichever of the two was promoted by hand', async () => {
    const { first, second, timeline } = await twins();
    const { options } = first;
    const { control, lineage: kept } = await WalFiles.open(second.options, never);
    const system = control.systemIdentifier;
    const lost = { name: options.member, host: '', api: '', system, kept };
    await writeKnownPast(second.options, { system, timeline: timeline - 1, adoptions: [] });
    const adoptions = await adoptionsOfData(second.options, system, timeline);
    mkdirSync(options.stateDirectory, { recursive: true });
    for (const [known, told, expected] of [
      [{ timeline: timeline - 1, adoptions: [] }, [], false],
      [{ timeline, adoptions: [] }, adoptions, false],
      [{ timeline, adoptions }, adoptions, true],
    ] as const) {
      rmSync(recoveryFiles(options.stateDirectory).lostCommits, { force: true });
      await writeKnownPast(options, { system, ...known });
      assert.equal(isHarmless(await accountFor(options, { ...lost, adoptions: told }, never)), expected);
    }
  });
});
