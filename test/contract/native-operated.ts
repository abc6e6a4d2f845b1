import assert from 'node:assert/strict';
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { NativeCluster } from './native-cluster.js';
import { NativeMember } from './native-member.js';
import { startPgBouncer } from './pgbouncer-server.js';

export interface OperatedCluster {
  readonly cluster: NativeCluster;
  remove(): Promise<void>;
}

export interface Shape {
  readonly version?: string;
  readonly members?: number;
  /** More arguments for `pgcm create`. */
  readonly creation?: readonly string[];
}

/**
 * Three members with all that a switchover needs: each has a PgBouncer to pause, and knows the others.
 * @param lines are added to postgresql.conf
 * @param more returns more options for the member with this address
 */
export async function operatedCluster(
  lines = '',
  more: (address: string) => object | Promise<object> = () => ({}),
  { version, members = 3, creation = [] }: Shape = {},
): Promise<OperatedCluster> {
  const cluster = await NativeCluster.prepare();
  const numbers = [...Array(members).keys()];
  const bouncers = await Promise.all(numbers.map(() => startPgBouncer({ databases: '' })));
  for (const [number, { folder, port }] of bouncers.entries()) {
    const settings = {
      ...{ 'pgbouncer-socket-dir': [folder], 'pgbouncer-port': port, 'pgbouncer-password': 'secret' },
      'failover-api-endpoints': numbers.map((one) => `${cluster.addressOf(one)}:8080`),
      // Other test files share the processors.
      'health-check-timeout': '20s',
      ...(await more(cluster.addressOf(number))),
    };
    cluster.addAs((place) => new NativeMember({ ...place, settings, version }), `pg0${number + 1}`);
  }
  assert.equal((await cluster.member('pg01').pgcm('create', ...creation)).status, 0);
  appendFileSync(join(cluster.member('pg01').data, 'postgresql.conf'), lines);
  for (const member of cluster.members) member.start();
  await cluster.isComplete();
  const remove = async (): Promise<void> => {
    await cluster.remove();
    await Promise.all(bouncers.map((bouncer) => bouncer.stop()));
  };
  return { cluster, remove };
}
