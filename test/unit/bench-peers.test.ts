import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { firstWritable, type Session } from '../../bench/inside/multi-host.js';
import { waitUntilNothingMissing } from '../../bench/cluster/cluster.js';
import { multiHost } from '../../bench/peers/contender.js';
import { contenders } from '../../bench/peers/contenders.js';
import type { Observation } from '../../bench/peers/observe.js';
import { peerRun, summarisePeer, type PeerRun } from '../../bench/peers/peer-figures.js';
import { measuredRun } from '../../bench/peers/peer-run.js';
import { table } from '../../bench/peers/table.js';
import type { Ack, Failure } from '../../bench/load/records.js';
import type { HostStatus } from '../../playground/protocol.js';

const pg = (number: number): HostStatus => ({
  ...{ name: `pg0${number}`, kind: 'postgres', address: `10.77.0.1${number}` },
  ...{ power: 'on', fenced: false, started: true, cable: 'plugged', since: '' },
});

function ack(client: number, id: number, sent: number, done: number): Ack {
  return { kind: 'ack', client, id, sent, done };
}

function failure(client: number, id: number, done: number): Failure {
  return { kind: 'failure', client, during: 'statement', id, sent: 1_000, done, message: 'gone' };
}

/**
 * A run with two clients. The switchover begins at 1,000 ms. The new primary acknowledges its first write at 3,000 ms.
 */
const observation: Observation = {
  ...{ from: pg(1), to: pg(2), eventTime: 1_000, window: { from: 0, to: 4_000 } },
  targets: [{ name: 'app01', host: '10.77.0.101', port: 5000, clients: 2 }],
  acks: [ack(0, 1, 490, 500), ack(1, 2, 980, 990), ack(0, 3, 2_900, 3_000), ack(1, 7, 3_400, 3_500)],
  failures: [failure(0, 4, 1_200), failure(1, 5, 1_300), failure(1, 6, 1_400)],
  present: new Set([1, 2, 5, 7]),
};

describe('the benchmark results for one failover tool', () => {
  it('contain the total error count, and the highest error count of a single client', () => {
    assert.deepEqual(peerRun(observation), {
      ...{ stall: 2_010, maxWait: 100, errors: 3, errorsPerClient: 2 },
      ...{ lost: 1, doubt: 1, rate: 1 },
    });
  });

  it("cover a crowd's waits and errors since the event, but not its rests", () => {
    const crowd = {
      window: observation.window,
      acks: [
        ack(0, 1, 1_100, 3_700),
        ack(0, 2, 3_750, 3_950),
        ack(1, 1, 3_900, 3_910),
        ack(0, 3, 4_100, 9_000),
      ],
      failures: [{ ...failure(1, 0, 500), sent: 400 }, failure(1, 0, 1_010)],
    };
    const { errors, waits } = measuredRun({ ...observation, crowd });
    assert.deepEqual([errors, waits.client_wait_ms, waits.total_wait_ms], [4, 2_600, 2_800]);
  });

  it('contain the min, median and max of the errors per run, and the total of lost writes', () => {
    const run = peerRun(observation);
    const runs: PeerRun[] = [
      run,
      { ...run, errors: 0, errorsPerClient: 0 },
      { ...run, stall: 900, errors: 7 },
    ];
    const figures = summarisePeer(runs);
    assert.deepEqual(figures.stall_ms, { min: 900, median: 2_010, max: 2_010 });
    assert.deepEqual(figures.errors, { min: 0, median: 3, max: 7 });
    assert.deepEqual([figures.errors_per_client_max, figures.lost, figures.doubt], [2, 3, 3]);
  });
});

describe('the table that compares the failover tools', () => {
  it('shows the median of the runs, and adds the range if the runs differ', () => {
    const run = peerRun(observation);
    const figures = summarisePeer([run, { ...run, stall: 330, errors: 0 }]);
    assert.deepEqual(table('switchover', [{ title: 'one', figures }]), [
      '| planned switchover | no write for | slowest write | errors | most errors for one client | lost writes | writes in doubt |',
      '| --- | ---: | ---: | ---: | ---: | ---: | ---: |',
      '| one | 1.17 s (0.33–2.01) | 0.10 s | 2 (0–3) | 2 | 2 | 2 |',
    ]);
  });

  it('has a unique key for each combination of tool and connection method', () => {
    const keys = contenders.flatMap(({ methods }) => methods.map(({ key }) => key));
    assert.equal(new Set(keys).size, keys.length);
  });
});

/**
 * Fake PostgreSQL hosts. The states `off` and `on` are values of transaction_read_only, so `off` means writable. A host
 * marked `gone` refuses connections. A host marked `breaks` fails the first query.
 */
class Hosts {
  readonly opened: string[] = [];
  readonly closed: string[] = [];

  constructor(private readonly states: Readonly<Record<string, 'off' | 'on' | 'gone' | 'breaks'>>) {}

  readonly open = (host: string): Promise<Session & { readonly host: string }> => {
    this.opened.push(host);
    const state = this.states[host];
    if (state === 'gone') return Promise.reject(new Error(`${host} is gone`));
    return Promise.resolve({
      host,
      query: () =>
        state === 'breaks'
          ? Promise.reject(new Error(`${host} broke`))
          : Promise.resolve({ rows: [{ transaction_read_only: state }] }),
      end: () => {
        this.closed.push(host);
        return Promise.resolve();
      },
    });
  };
}

describe('a client that chooses its host', () => {
  it('uses the first host that accepts writes, and disconnects from the hosts that it tried earlier', async () => {
    const hosts = new Hosts({ a: 'gone', b: 'on', c: 'breaks', d: 'off', e: 'off' });
    const { host } = await firstWritable(['a', 'b', 'c', 'd', 'e'], hosts.open);
    assert.equal(host, 'd');
    assert.deepEqual(hosts.opened, ['a', 'b', 'c', 'd']);
    assert.deepEqual(hosts.closed, ['b', 'c']);
  });

  it('fails with the error from the last host if no host accepts writes', async () => {
    const standbys = new Hosts({ a: 'gone', b: 'on' });
    await assert.rejects(firstWritable(['a', 'b'], standbys.open), /session is read-only: b/);
    await assert.rejects(firstWritable(['b', 'a'], standbys.open), /a is gone/);
  });

  it('is configured with the addresses of all nodes, in the order of the node list', () => {
    assert.deepEqual(multiHost([pg(1), pg(2), pg(3)], 9), [
      {
        ...{ name: 'pg01,pg02,pg03', host: '10.77.0.11', port: 5432, clients: 9 },
        others: ['10.77.0.12', '10.77.0.13'],
      },
    ]);
  });
});

describe('waiting for a cluster', () => {
  it('succeeds once the cluster is ready, even if earlier checks failed', async () => {
    const answers = [() => Promise.reject(new Error('no answer')), () => Promise.resolve(undefined)];
    let looks = 0;
    const look = (): Promise<string | undefined> => answers[looks++]?.() ?? Promise.resolve('too late');
    await waitUntilNothingMissing(look, 5_000, new AbortController().signal);
    assert.equal(looks, 2);
  });

  it('times out with an error that says what is still missing', async () => {
    const look = (): Promise<string> => Promise.resolve('a primary');
    await assert.rejects(
      waitUntilNothingMissing(look, 0, new AbortController().signal),
      /not healthy after 0 s: still waiting for a primary/,
    );
  });
});
