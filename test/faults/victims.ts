import assert from 'node:assert/strict';
import { etcdMembers } from '../../bench/cluster/etcd-members.js';
import type { FailoverRun } from '../acceptance/failover-run.js';
import type { Arena, Roles } from './arena.js';
import type { FaultSignal, Victim } from './cases.js';
import { freezeCommand } from '../support/freeze.js';

/** A process that is about to be killed or frozen. */
export interface Target {
  strike(signal: FaultSignal): Promise<void>;
  /** Resumes the frozen process. Does nothing if the process was killed in the meantime, for example by a watchdog. */
  thaw(): Promise<void>;
}

export async function targetOf(
  victim: Victim,
  { old, target, third }: Roles,
  arena: Arena,
  run: FailoverRun,
): Promise<Target> {
  switch (victim) {
    case 'command':
      return {
        strike: (signal) => {
          run.signal(signal);
          return Promise.resolve();
        },
        thaw: () => {
          run.thaw();
          return Promise.resolve();
        },
      };
    case 'supervise-old':
      return service(arena, old, 'pgcm-supervise');
    case 'supervise-target':
      return service(arena, target, 'pgcm-supervise');
    case 'supervise-third':
      return service(arena, third, 'pgcm-supervise');
    case 'proxy-app':
      return service(arena, 'app01', 'pgcm-proxy');
    case 'bouncer-app':
      return service(arena, 'app01', 'pgbouncer');
    case 'etcd-leader':
      return service(arena, await etcdLeader(arena), 'etcd');
    case 'etcd-member':
      return service(arena, await etcdMemberOfCommand(arena), 'etcd');
  }
}

async function service({ cluster }: Arena, host: string, name: string): Promise<Target> {
  const pid = await cluster.pid(host, name);
  return {
    strike: async (signal) => {
      await cluster.output(
        host,
        ...(signal === 'SIGSTOP' ? freezeCommand(pid) : ['kill', `-${signal}`, pid]),
      );
    },
    thaw: async () => {
      await cluster.run(host, 'kill', '-SIGCONT', pid);
    },
  };
}

async function etcdLeader({ cluster }: Arena): Promise<string> {
  const leader = (await etcdMembers(cluster.playground)).find(({ isLeader }) => isLeader);
  return leader?.host.name ?? assert.fail('etcd has no leader');
}

/**
 * Returns the etcd member that `pgcm failover` probably uses: the one with the most connections from client01, where
 * the command runs. Returns pg01 if there are no connections.
 */
async function etcdMemberOfCommand({ cluster }: Arena): Promise<string> {
  const lines = await cluster.output('client01', 'ss', '-tnH', 'state', 'established', 'dport = :2379');
  const peers = [...lines.matchAll(/(10\.77\.0\.\d+):2379/g)].map(([, address = '']) => address);
  const count = (address: string): number => peers.filter((peer) => peer === address).length;
  return nodeAt([...peers].sort((a, b) => count(b) - count(a))[0] ?? '10.77.0.11');
}

function nodeAt(address: string): string {
  return `pg0${address.slice(-1)}`;
}
