// What an administrator asks of a whole cluster.
import { coordinationStore } from '../../../src/daemons/parts.js';
import { expect, type Stage } from './stage.js';

export async function rollingRestart(stage: Stage): Promise<void> {
  const { cluster } = stage;
  await restartAll(stage);
  const timeline = cluster.record?.timeline;
  cluster.restartsInPlace = true;
  await restartAll(stage);
  expect(cluster.record?.timeline === timeline, 'a restart in place promotes nobody');
}

async function restartAll(stage: Stage): Promise<void> {
  const { members, ledger } = stage.cluster;
  const [before, { errors }] = [members.map(({ postmaster }) => postmaster), ledger];
  await stage.operate({ kind: 'restart', summary: 'restart', flags: [] });
  expect(
    members.every(({ postmaster }) => !before.includes(postmaster)),
    'every member has restarted',
  );
  expect(ledger.errors === errors, 'no client has an error');
}

export async function maintenance(stage: Stage): Promise<void> {
  const { cluster, primary } = stage;
  const highest = cluster.record?.highest;
  const set = (isOn: boolean): Promise<void> =>
    cluster.command(primary, 'maintenance', ({ etcd, config, log, signal }) =>
      coordinationStore(etcd, config, log).setMaintenance(isOn, signal),
    );
  await set(true);
  await stage.sleep(1_000);
  stage.strike('kill', primary, 'postgres');
  await stage.sleep(10, 2_000);
  const { host } = stage.world.oneOf(cluster.members);
  stage.strike('kill', host, 'supervise');
  cluster.boot(host);
  await stage.sleep(5_000);
  expect(
    cluster.record?.highest === highest && cluster.primary?.postmaster === undefined,
    'nothing is started or promoted during maintenance',
  );
  await set(false);
}
