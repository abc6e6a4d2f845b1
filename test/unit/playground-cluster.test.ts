import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readNative } from '../../playground/clusters/native.js';
import { parseCrmMon } from '../../playground/clusters/pacemaker.js';
import { readPatroni } from '../../playground/clusters/patroni.js';

test('with Pacemaker, the primary is found even if crm_mon lists a stopped instance first', () => {
  const view = parseCrmMon(`<pacemaker-result>
    <summary><current_dc present="true" name="pg03" with_quorum="true"/></summary>
    <nodes><node name="pg01" online="true"/><node name="pg02" online="true"/><node name="pg03" online="false"/></nodes>
    <resources><clone id="msPostgresql">
      <resource id="pgsql" role="Stopped" active="false" nodes_running_on="0" pending="Monitoring"/>
      <resource id="pgsql" role="Promoted" active="true" nodes_running_on="1">
        <node name="pg02" id="2" cached="true"/>
      </resource>
      <resource id="pgsql" role="Unpromoted" active="true" nodes_running_on="1">
        <node name="pg01" id="1" cached="true"/>
      </resource>
    </clone></resources>
  </pacemaker-result>`);
  assert.equal(view.primary, 'pg02');
  assert.deepEqual(view.standbys, ['pg01']);
  assert.equal(view.quorum, true);
  assert.deepEqual(view.online, ['pg01', 'pg02']);
});

const member = (name: string, role: string, state: string): object => ({ name, role, state, timeline: 2 });

/** Patroni's answers to GET /cluster and GET /config. */
function patroniSays(config: object, ...members: object[]): string {
  return [{ members, scope: 'playground' }, config].map((answer) => `${JSON.stringify(answer)}\n`).join('');
}

test('with Patroni in synchronous mode, only the synchronous standby may be promoted', () => {
  const members = [
    member('pg01', 'replica', 'streaming'),
    member('pg02', 'leader', 'running'),
    member('pg03', 'sync_standby', 'running'),
  ];
  const view = readPatroni(patroniSays({ ttl: 30, synchronous_mode: true }, ...members));
  assert.deepEqual(view, {
    ...{ quorum: true, synchronous: true, primary: 'pg02' },
    ...{ online: ['pg01', 'pg02', 'pg03'], standbys: ['pg01', 'pg03'], promotable: ['pg03'] },
  });
});

test('with Patroni and asynchronous replication, every running standby may be promoted', () => {
  const members = [
    member('pg01', 'replica', 'starting'),
    member('pg02', 'leader', 'running'),
    member('pg03', 'replica', 'streaming'),
  ];
  const view = readPatroni(patroniSays({ synchronous_mode: false }, ...members));
  assert.deepEqual([view.synchronous, view.promotable, view.online], [false, ['pg03'], ['pg02', 'pg03']]);
});

test('if Patroni does not answer or cannot reach etcd, neither the primary nor the members are known', () => {
  for (const text of ['', '\n\n', 'upstream error\n']) {
    const view = readPatroni(text);
    assert.deepEqual([view.quorum, view.primary, view.online], [false, undefined, []]);
  }
});

test('in a native cluster, a member counts as primary only if both its own report and the entitlement record say so', () => {
  const response = (...values: readonly object[]): object => ({
    response_range: {
      kvs: values.map((one) => ({ value: Buffer.from(JSON.stringify(one)).toString('base64') })),
    },
  });
  const states = { pg01: 'primary', pg02: 'primary', pg03: 'standby' };
  const reports = Object.entries(states).map(([name, state]) => ({ name, state }));
  const view = (primary: string) =>
    readNative(
      JSON.stringify({ responses: [response(...reports), response({ primary, entitled: { pg02: '0/1' } })] }),
    );
  assert.deepEqual(view('pg02'), {
    ...{ quorum: true, synchronous: true, primary: 'pg02' },
    ...{ online: ['pg01', 'pg02', 'pg03'], standbys: ['pg03'], promotable: ['pg02'] },
  });
  assert.equal(view('pg03').primary, undefined);
  assert.deepEqual([readNative('').quorum, readNative('{"error":"no leader"}').online], [false, []]);
});
