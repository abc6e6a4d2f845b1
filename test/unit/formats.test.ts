import assert from 'node:assert/strict';
import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { run } from '../../src/cli/run.js';
import { viewOf } from '../../src/member/view/topology.js';
import { withUnusableRecords } from '../../src/member/view/unusable-record.js';
import type { EntitlementReading } from '../../src/domain/replication/entitlement.js';
import type { ManagerInspection } from '../../src/domain/checks/inspection.js';
import { markFormat, requireKnownFormat } from '../../src/util/files/state-format.js';
import { firstRecord, listed, standbyReport } from '../contract/etcd-samples.js';

describe('the format of a state directory', () => {
  let folder: string;
  beforeEach(async () => void (folder = await mkdtemp(join(tmpdir(), 'pgcm-format-'))));
  afterEach(() => rm(folder, { recursive: true }));

  it('is 1 if the directory or its marker is missing', async () => {
    await requireKnownFormat(join(folder, 'missing'));
    await requireKnownFormat(folder);
    await markFormat(folder);
    assert.equal(await readFile(join(folder, 'format'), 'utf8'), '1\n');
    await requireKnownFormat(folder);
  });

  it('is not guessed if the marker is damaged', async () => {
    await writeFile(join(folder, 'format'), 'two\n');
    await assert.rejects(requireKnownFormat(folder), /contains "two" instead of a format version/);
  });

  for (const command of [['supervise'], ['create'], ['adopt', 'pg01']]) {
    it(`makes pgcm ${command.join(' ')} ask for an upgrade and write nothing, if it is newer`, async () => {
      await writeFile(join(folder, 'format'), '2\n');
      let said = '';
      const output = { isTerminal: false, write: (text: string) => void (said += text) };
      const env = {
        ...{ PGCM_AGENT_STATE_DIR: folder, PGCM_POSTGRES_DATA_DIR: join(folder, 'data') },
        ...{ PGCM_CLUSTER_MANAGER: 'native', PGCM_MEMBER_ADDRESS: '127.0.0.1' },
        ...{ PGCM_ETCD_ENDPOINTS: 'http://127.0.0.1:1', PGCM_BIND_ADDRESS: '127.0.0.1:1' },
      };
      const status = await run(command, env, { stdout: output, stderr: output }, AbortSignal.timeout(60_000));
      assert.equal(status, 1, said);
      assert.match(said, /in format 2\. .* Upgrade pgcm on /);
      await markFormat(folder);
      assert.deepEqual(await readdir(folder), ['format']);
      assert.equal(await readFile(join(folder, 'format'), 'utf8'), '2\n');
    });
  }
});

describe('what a member tells pgcm status', () => {
  const primary = { ...standbyReport, name: 'pg01', state: 'primary', primaryOf: 1 };

  function inspect(
    record: EntitlementReading,
    reports = [primary, standbyReport],
    newer: string[] = [],
  ): ManagerInspection {
    const coordination = { members: [listed('pg01'), listed('pg02')], reports, newer };
    const whyNone = record.kind === 'bad' ? record.why : undefined;
    const trusted = record.kind === 'record' ? record.record : undefined;
    const { topology } = viewOf({ record: trusted, whyNone, coordination, hasQuorum: true });
    return withUnusableRecords(
      { topology, obstacles: [], moves: [] },
      { record, whyUntrusted: whyNone },
      coordination,
    );
  }

  for (const [what, record, kind] of [
    ['damaged', { kind: 'bad', why: 'not JSON', revision: 1n }, 'unusable-record'],
    ['lost', { kind: 'missing', revision: 0n }, 'unusable-record'],
    ['of a newer format', { kind: 'bad', why: 'format 2', revision: 1n, isNewer: true }, 'needs-upgrade'],
  ] as const) {
    it(`names the running primary and an obstacle if the entitlement record is ${what}`, () => {
      const { topology, obstacles } = inspect(record);
      assert.deepEqual(topology.primary, { kind: 'one', name: 'pg01' });
      assert.deepEqual(
        topology.members.map(({ role }) => role),
        ['primary', 'standby'],
      );
      assert.deepEqual(
        obstacles.map((one) => [one.kind, one.weight]),
        [[kind, 'forbids']],
      );
      assert.equal(obstacles[0]?.code === 'entitlement-unusable', kind === 'unusable-record');
    });
  }

  it('shows no primary, or two, if the reports say so', () => {
    const bad = { kind: 'bad', why: 'not JSON', revision: 1n } as const;
    assert.equal(inspect(bad, [standbyReport]).topology.primary.kind, 'none');
    assert.equal(inspect(bad, [primary, { ...primary, name: 'pg02' }]).topology.primary.kind, 'several');
  });

  it('adds nothing to a healthy or a new cluster, except for keys of a newer format', () => {
    const record = { kind: 'record', record: firstRecord, revision: 1n } as const;
    assert.deepEqual(inspect(record).obstacles, []);
    assert.deepEqual(inspect({ kind: 'missing', revision: 0n }, []).obstacles, []);
    assert.equal(inspect(record, [primary], ['format 2']).obstacles[0]?.kind, 'needs-upgrade');
  });
});
