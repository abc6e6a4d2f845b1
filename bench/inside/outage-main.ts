/**
 * Measures the time from the first write after an outage of etcd until a client that was waiting all along has received
 * it. Runs in a separate root file system in which etcd is installed. The only argument is an OutageConfig as JSON.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { EtcdServers, type EtcdMember } from '../../test/contract/etcd-server.js';
import { closeClients, connect, Follow, routesOf } from '../../test/contract/etcd-support.js';
import { eventually } from '../../test/support/eventually.js';
import { spread } from '../common/measure.js';
import type { OutageConfig } from '../outage.js';
import { runProgram } from '../cli/program.js';
import { stopwatch } from '../cluster/with-playground.js';

const { runs, seconds } = JSON.parse(process.argv[2] ?? '') as OutageConfig;

interface Outage {
  readonly begin: (member: EtcdMember) => unknown;
  readonly end: (member: EtcdMember) => unknown;
}

const outages: Readonly<Record<string, Outage>> = {
  killed_ms: { begin: (member) => member.kill(), end: (member) => member.start() },
  frozen_ms: { begin: (member) => member.freeze(), end: (member) => member.thaw() },
};

async function measure(servers: EtcdServers, outage: Outage, signal: AbortSignal): Promise<number> {
  const follow = new Follow(routesOf(connect(servers)));
  const publish = async (address: string): Promise<number> => {
    const writer = connect(servers);
    const isWritten = (): Promise<boolean> =>
      writer.put('/master', address, signal).then(
        () => true,
        () => signal.aborted,
      );
    await eventually(isWritten, { limit: 60_000, what: 'etcd accepts a write' });
    signal.throwIfAborted();
    const written = performance.now();
    await eventually(() => follow.address === address, { limit: 60_000, what: 'the client has the route' });
    return performance.now() - written;
  };
  try {
    await publish('10.0.0.1');
    for (const member of servers.members) await outage.begin(member);
    try {
      await delay(seconds * 1_000, undefined, { signal });
    } finally {
      for (const member of servers.members) outage.end(member);
    }
    return await publish('10.0.0.2');
  } finally {
    await follow.stop();
    closeClients();
  }
}

process.exitCode = await runProgram('bench', async (signal) => {
  const print = stopwatch((line) => console.error(line));
  const servers = await EtcdServers.start({ members: 3 });
  const report: Record<string, unknown> = { bench: 'outage' };
  try {
    for (const [name, outage] of Object.entries(outages)) {
      const times: number[] = [];
      for (let run = 1; run <= runs; run += 1) {
        const took = await measure(servers, outage, signal);
        print(`run ${run}: ${name} ${Math.round(took)}`);
        times.push(took);
      }
      report[name] = spread(times);
    }
  } finally {
    await servers.stop();
  }
  console.log(JSON.stringify(report));
  return 0;
});
