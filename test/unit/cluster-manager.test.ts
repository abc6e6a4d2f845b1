import { describe } from 'node:test';
import { clusterManagerContract, type ManagedCluster } from '../contract/cluster-manager-contract.js';
import { FakeManager, PolledManager } from '../fakes/manager.js';
import { firstAttempts } from '../support/first-attempts.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

/** All hosts of this cluster use the same fake cluster manager. */
function clusterOf(manager: FakeManager): ManagedCluster {
  const on = (member: string): ReturnType<ManagedCluster['on']> => {
    manager.local = member;
    return Object.assign(manager, { attempts: (count: number) => firstAttempts(manager, count) });
  };
  return { primary: 'pg01', others: ['pg02', 'pg03'], on };
}

describe('the fake cluster manager', () => {
  clusterManagerContract(() => Promise.resolve(clusterOf(new FakeManager())));
});

describe('the fake cluster manager that must be polled', () => {
  clusterManagerContract(() => Promise.resolve(clusterOf(new PolledManager())));
});
