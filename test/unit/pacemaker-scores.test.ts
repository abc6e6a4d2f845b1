import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { parseOrder } from '../../src/managers/pacemaker/agent-socket.js';
import { createFirstRecord } from '../../src/managers/pacemaker/first-record.js';
import type { StandbyData } from '../../src/domain/server.js';
import { rate, type ScoreSituation } from '../../src/managers/pacemaker/scores.js';
import type { Entitlement } from '../../src/domain/replication/entitlement.js';
import { PgcmError } from '../../src/domain/errors.js';
import { FakeEntitlements } from '../fakes/entitlements.js';

const record: Entitlement = {
  ...{ system: '7', counter: 5, primary: 'pg01', timeline: 3, claim: undefined, highest: 3 },
  entitled: new Map([
    ['pg01', 1n],
    ['pg02', 1n],
  ]),
};

/** "The record" is the key in etcd that names the primary and the members that may be promoted. */
describe('the score with which Pacemaker chooses the next primary', () => {
  const score = (
    { state = 'standby', timeline = 0, streams = false, ...rest }: Partial<ScoreSituation['local']>,
    more: Partial<ScoreSituation> = {},
  ): unknown =>
    rate({
      local: { state, timeline, streams, position: 0n, isKnown: true, ...rest },
      ...{ member: 'pg02', record, comesBack: false, hasSuccessor: false },
      ...more,
    })?.score;

  it('the primary named in the record has the highest score; any other primary gets -INFINITY', () => {
    const primary = { state: 'primary', timeline: 3 } as const;
    assert.equal(score(primary, { member: 'pg01' }), 1_003);
    assert.equal(score(primary), '-INFINITY');
    assert.equal(score({ ...primary, timeline: 4 }, { member: 'pg01' }), '-INFINITY');
    // If the record is missing, no standby can be promoted. Demoting the primary would then leave the cluster without
    // one, so the primary keeps its score.
    // `undefined` means "do not change the score".
    assert.equal(score(primary, { record: undefined }), undefined);
  });

  it('a member that may have lost WAL gets -INFINITY', () => {
    for (const local of [{}, { streams: true }, { state: 'starting', recovery: 'waits' }] as const)
      assert.equal(score({ ...local, isInDoubt: true }), '-INFINITY');
  });

  it('only a member with every acknowledged commit may be promoted; a streaming standby scores higher', () => {
    assert.equal(score({ streams: true }), 100);
    assert.equal(score({}), 90);
    assert.equal(score({}, { member: 'pg01', hasSuccessor: true }), 80);
    assert.equal(score({ streams: true }, { member: 'pg03' }), '-INFINITY');
    assert.equal(score({}, { record: undefined }), '-INFINITY');
  });

  it('a member that is not entitled gets -INFINITY in every state', () => {
    const starting = { state: 'starting', timeline: 0, streams: false, position: 9n, isKnown: true } as const;
    const local = { ...starting, recovery: 'waits' } as const;
    assert.equal(score({}, { member: 'pg03' }), '-INFINITY');
    assert.equal(score({}, { member: 'pg03', local }), '-INFINITY');
    assert.equal(score({}, { local }), 70);
    assert.equal(score({}, { local: starting, comesBack: true }), '-INFINITY');
  });

  it('a crashed primary gets -INFINITY at once; a primary that is stopped for a switchover keeps its score', () => {
    const died = { member: 'pg01', hasSuccessor: true };
    assert.equal(score({ state: 'stopped' }, died), '-INFINITY');
    assert.equal(score({ state: 'stopped' }, { ...died, comesBack: true }), undefined);
    assert.equal(score({ state: 'starting' }, { ...died, comesBack: true }), undefined);
  });
});

describe('the initial record, which a new cluster writes to etcd', () => {
  const create = async (
    data: Readonly<Record<string, Partial<StandbyData> | PgcmError>>,
    member: string,
    instances = Object.keys(data).length,
  ): Promise<{ readonly why: string | undefined; readonly entitled: readonly string[] }> => {
    const store = new FakeEntitlements();
    const ask = (name: string): Promise<StandbyData> => {
      const found = data[name];
      if (found instanceof PgcmError) return Promise.reject(found);
      return Promise.resolve({ system: '7', timeline: 2, position: 5n, ...found });
    };
    const options = { member, members: Object.keys(data), instances, ask, store };
    const why = await createFirstRecord(options, new AbortController().signal);
    const reading = await store.read();
    return { why, entitled: reading.kind === 'record' ? [...reading.record.entitled.keys()] : [] };
  };

  it('lists only the member with the newest WAL; ties are broken alphabetically', async () => {
    const newer = { pg01: { position: 9n }, pg02: { timeline: 3 }, pg03: {} };
    assert.deepEqual((await create(newer, 'pg02')).entitled, ['pg02']);
    assert.deepEqual((await create(newer, 'pg01')).entitled, []);
    assert.deepEqual((await create({ pg02: {}, pg01: {} }, 'pg01')).entitled, ['pg01']);
  });

  it('is not written if a member does not answer, or has the data of another cluster', async () => {
    const silent = new PgcmError('unavailable', 'pg02 does not answer');
    await assert.rejects(create({ pg01: {}, pg02: silent }, 'pg01'), /pg02 does not answer/);
    const { why, entitled } = await create({ pg01: {}, pg02: { system: '8' } }, 'pg01');
    assert.deepEqual(entitled, []);
    assert.match(why ?? '', /different clusters: pg01 7, pg02 8/);
  });

  it('is not written if the option cluster-members omits a member, because that member might have newer commits', async () => {
    const { why, entitled } = await create({ pg02: {}, pg03: {} }, 'pg02', 3);
    assert.deepEqual(entitled, []);
    assert.match(why ?? '', /cluster-members on pg02 lists 2 members.* clone-max of the resource is 3/);
  });
});

it('a request from the resource agent is parsed correctly, even if a parameter value contains "="', () => {
  const lines = ['OCF_RESOURCE_INSTANCE=pgsql:0', 'OCF_RESKEY_conninfo_opt=sslmode=require a=b'];
  const meta = [
    'OCF_RESKEY_CRM_meta_on_node=pg01',
    'OCF_RESKEY_CRM_meta_interval=0',
    'OCF_RESKEY_CRM_meta_clone_max=3',
  ];
  assert.deepEqual(parseOrder(`${['monitor', ...lines, ...meta].join('\n')}\n\n`), {
    ...{ action: 'monitor', node: 'pg01', resource: 'pgsql', isProbe: true, instances: 3 },
    parameters: { conninfo_opt: 'sslmode=require a=b' },
  });
});
