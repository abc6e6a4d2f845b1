import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { placed, statusFindings } from '../../src/checks/findings/all.js';
import type { Facts } from '../../src/checks/observe.js';
import { causesOf, hostsOf } from '../../src/domain/checks/causes.js';
import { ofVersions } from '../../src/domain/problems/findings/versions.js';
import { finding } from '../support/made-up-findings.js';
import type { Entitlement } from '../../src/domain/replication/entitlement.js';
import { proxyOf } from '../fakes/proxies.js';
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

describe('the host of a proxy', () => {
  async function hostOf(
    proxy: string,
    members: readonly string[],
    others: readonly string[] = [],
  ): Promise<string> {
    const { facts } = await healthyFacts();
    const [node] = facts.nodes;
    const known: Facts = {
      ...facts,
      nodes: members.map((name) => ({ ...(node ?? assert.fail()), name })),
      proxies: {
        kind: 'answer',
        value: { proxies: [proxy, ...others].map((id) => proxyOf(id)), problems: [] },
      },
    };
    return placed([finding('vanished-proxy', proxy)], known)
      .flatMap(hostsOf)
      .join();
  }

  it("is a member's host only if nobody else could have that name", async () => {
    assert.equal(await hostOf('db.example.com', ['db']), 'db');
    assert.equal(await hostOf('db', ['db.example.com']), 'db.example.com');
    assert.equal(await hostOf('db.west', ['db.east']), 'db.west');
    assert.equal(await hostOf('db', ['db.east', 'db.west']), 'db');
    assert.equal(await hostOf('db.west', ['db'], ['db.east']), 'db.west');
  });

  it('differs from a host with the same first label', () => {
    assert.equal(causesOf([finding('member-down', 'db.east'), finding('no-answer', 'db.west')]).length, 2);
  });
});

it('does not take the bugs of two programs for one cause', () => {
  const bugOf = (program: 'etcd' | 'pgbouncer', version: string, fixed: string) => (host: string) =>
    ofVersions('version-has-rare-bug', host, { program, version, fixed, platform: 'debian' });
  const found = [
    ...['app1', 'pg01'].map(bugOf('pgbouncer', '1.24.1', '1.26.2')),
    ...['pg02', 'pg01'].map(bugOf('etcd', '3.5.30', '3.5.37')),
  ];
  assert.deepEqual(
    causesOf(found).map(({ all }) => all.map(({ subject }) => subject)),
    [
      ['app1', 'pg01'],
      ['pg02', 'pg01'],
    ],
  );
});
