// One job for each record in etcd. Each takes its place as its command does.
import assert from 'node:assert/strict';
import type { Etcd } from '../../src/adapters/etcd/client/client.js';
import { coordinationIn } from '../../src/adapters/etcd/stores/cluster/coordination-store.js';
import { EtcdCertificateStore } from '../../src/adapters/etcd/stores/hosts/certificate-store.js';
import { EtcdMoveInStore } from '../../src/adapters/etcd/stores/hosts/move-in-store.js';
import { keys } from '../../src/adapters/etcd/stores/keys.js';
import { jobGate } from '../../src/adapters/etcd/stores/operations/job-gate.js';
import { EtcdOperationStore } from '../../src/adapters/etcd/stores/operations/operation-store.js';
import { hasCode } from '../../src/domain/errors.js';
import { silentLog } from '../../src/domain/log.js';
import type { MoveIn } from '../../src/domain/move/move-in.js';
import { BusyError, CA_JOB, jobInWay, jobsIn, moveJob } from '../../src/domain/operations/jobs.js';
import type { CaChange } from '../../src/domain/operations/upkeep.js';
import { takeTurn } from '../../src/operations/upkeep/turns.js';
import { operationOf } from './operations.js';

const signal = new AbortController().signal;
export const masterKey = '/master';

export const caChange: CaChange = {
  id: 'c',
  phase: 'trust',
  former: 'old\n',
  next: 'new\n',
  key: '',
  bridge: '',
};

export const moveIn: MoveIn = {
  ...{ direction: 'in', system: '1', primary: 'a', place: '', syncStandbys: 1, needsStrict: false },
  members: [{ name: 'a', steerer: 'former', isSetUp: false, priority: 50, readers: true }],
};

const reboot = (name: string) => (etcd: Etcd) =>
  takeTurn({ name, etcd, masterKey, signal, say: () => undefined }, 'reboots', 0);

const takers = {
  async upgrade(etcd: Etcd): Promise<void> {
    const [store, operation] = [new EtcdOperationStore(etcd, masterKey), operationOf('upgrade')];
    await store.request(operation, signal);
    const leadership = (await store.lead('a', signal)) ?? assert.fail();
    try {
      while (!(await leadership.write(operation, { ...operation, phase: 'begin' }, undefined, signal)));
    } finally {
      await leadership.release(signal);
    }
  },
  async switchover(etcd: Etcd): Promise<void> {
    await etcd.repeatableTxn({ compare: [], then: [{ put: `${masterKey}/1`, value: '' }] }, signal);
    const { kvs } = await etcd.getPrefix(keys.coordination, signal);
    const other = jobInWay({ kind: 'switchover' }, jobsIn(coordinationIn(kvs, silentLog)));
    if (other !== undefined) throw new BusyError(other);
  },
  reboot: reboot('a'),
  otherReboot: reboot('b'),
  replaceCa: (etcd: Etcd) =>
    new EtcdCertificateStore(etcd).updateCaChange(
      () => caChange,
      signal,
      jobGate({ etcd, masterKey }, CA_JOB),
    ),
  move: (etcd: Etcd) =>
    new EtcdMoveInStore(etcd).begin(moveIn, signal, jobGate({ etcd, masterKey }, moveJob('in'))),
};

type Name = keyof typeof takers;

/** Each pair, and how many of the two may begin. */
export const takerPairs: readonly (readonly [Name, Name, number])[] = [
  ['upgrade', 'switchover', 1],
  ['upgrade', 'reboot', 1],
  ['upgrade', 'replaceCa', 1],
  ['upgrade', 'move', 1],
  ['switchover', 'reboot', 1],
  ['switchover', 'replaceCa', 2],
  ['switchover', 'move', 1],
  ['reboot', 'otherReboot', 1],
  ['reboot', 'replaceCa', 2],
  ['reboot', 'move', 2],
  ['replaceCa', 'move', 1],
];

export async function begins(name: Name, etcd: Etcd): Promise<boolean> {
  try {
    await takers[name](etcd);
    return true;
  } catch (error) {
    if (hasCode(error, 'refused', 'timed-out')) return false;
    throw error;
  }
}
