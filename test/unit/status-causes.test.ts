import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { statusFindings } from '../../src/checks/findings/all.js';
import type { Facts } from '../../src/checks/observe.js';
import { causesOf } from '../../src/domain/checks/causes.js';
import { finding } from '../../src/domain/checks/finding.js';
import type { Entitlement } from '../../src/domain/replication/entitlement.js';
import { checkupWith, slotWith } from '../fakes/checkup.js';
import { healthyFacts, withInspection } from '../fakes/facts.js';

const recordOf = (names: readonly string[]): Entitlement => ({
  ...{ system: '1', counter: 1, primary: 'pg01', timeline: 1, highest: 1, claim: undefined },
  entitled: new Map(names.map((name) => [name, 0n])),
});

describe('the lack of a synchronous standby', () => {
  /** No standby has a stream. */
  async function cutOff(): Promise<Facts> {
    const { facts } = await healthyFacts();
    return facts.nodes.reduce(
      (all, { name }) =>
        withInspection(all, name, ({ manager, postgres, ...found }) => ({
          ...found,
          postgres: postgres && { ...postgres, senders: [], receiving: false },
          manager: manager && {
            ...manager,
            topology: {
              ...manager.topology,
              members: manager.topology.members.map((one) => ({ ...one, syncState: 'unknown' as const })),
            },
          },
        })),
      facts,
    );
  }
  const isReported = (facts: Facts): boolean =>
    statusFindings(facts).some(({ kind }) => kind === 'no-sync-standby');

  it('is not reported for a frozen primary, whose standbys can still be promoted', async () => {
    const facts = await cutOff();
    assert.equal(isReported(facts), true);
    const frozen = withInspection(facts, 'pg01', (found) => ({ ...found, postgres: undefined }));
    const entitling = (...names: string[]): Facts => ({
      ...frozen,
      entitlement: { kind: 'answer', value: { kind: 'record', revision: 1n, record: recordOf(names) } },
    });
    assert.equal(isReported(entitling('pg01', 'pg02')), false);
    assert.equal(isReported(entitling('pg01')), true);
  });

  it('comes after what is wrong with the standbys, and before other problems', () => {
    const causes = causesOf([
      finding('commits-wait', 'pg01', 'a'),
      finding('no-sync-standby', '', 'b'),
      finding('member-down', 'pg02', 'c'),
      finding('postgres-error', 'pg03', 'd'),
      finding('member-down', 'pg03', 'e'),
      finding('certificate', '', 'f'),
    ]);
    assert.equal(causes.map(({ first }) => first.text).join(''), 'acdbf');
  });
});

describe('a slot for a member that pgcm cannot look up in etcd', () => {
  for (const oversized of [false, true])
    it(`is not to be dropped, if it keeps ${oversized ? 'much' : 'little'} WAL`, async () => {
      const checkup = checkupWith({ slots: [slotWith('pg04', { oversized })] }, { runsPostgres: true });
      const facts = withInspection((await healthyFacts()).facts, 'pg03', (found) => ({ ...found, checkup }));
      const advice = (known: Facts): string =>
        statusFindings(known)
          .map(({ wayOut }) => wayOut)
          .join();
      assert.match(advice(facts), /pg_drop_replication_slot/);
      const withoutEtcd: Facts = {
        ...facts,
        coordination: { kind: 'failure', error: 'no answer', why: 'other' },
      };
      assert.doesNotMatch(advice(withoutEtcd), /pg_drop_replication_slot/);
    });
});
