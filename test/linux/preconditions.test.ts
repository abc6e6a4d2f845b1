import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type AddressInfo } from 'node:net';
import { it } from 'node:test';
import { MemberFailure } from '../../src/adapters/etcd/client/failure.js';
import { answers, standingOf } from '../../src/adapters/etcd/client/leader.js';
import type { EtcdConnection } from '../../src/adapters/etcd/client/member.js';
import { accessSettings } from '../../src/setup/preconditions/as-service.js';
import { takenPorts } from '../../src/setup/preconditions/services.js';
import { System } from '../../src/setup/system.js';
import { packageFile } from '../../src/util/files/package-root.js';

export const needsRealTime = 'a test listens on a port';

const { signal } = new AbortController();

it('a trial has the user, the groups and the sandbox that the drop-ins leave', () => {
  const files = ['pgcm-supervise.service', 'native.conf'].map((name) =>
    readFileSync(packageFile('systemd', name), 'utf8'),
  );
  assert.deepEqual([...accessSettings([...files, 'ProtectHome=no\nSupplementaryGroups=backup'])].sort(), [
    'PrivateTmp=no',
    'ProtectHome=no',
    'ProtectSystem=full',
    'ReadWritePaths=-/etc/postgresql',
    'SupplementaryGroups=pgcm backup',
    'User=postgres',
  ]);
});

it('a port is taken unless pgcm replaces the process that listens there', async (t) => {
  const server = createServer().listen(0, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  assert.deepEqual(await takenPorts(new System(signal), [port], undefined), [port]);
  assert.deepEqual(await takenPorts(new System(signal), [port], process.pid), []);
});

it('a member of etcd that gives its status only to root is alive, and has a leader if a read ends', async () => {
  const limits = { signal, timeout: 1_000 };
  const denied = new MemberFailure('refused', 'url', 'etcdserver: permission denied');
  const member = (status: Error, range: Error): EtcdConnection => {
    const exec = (_: string, method: string): Promise<unknown> =>
      method === 'memberList'
        ? Promise.resolve({ header: { member_id: '7' }, members: [] })
        : Promise.reject(method === 'status' ? status : range);
    return { within: () => ({ exec }) } as unknown as EtcdConnection;
  };
  const cutOff = member(denied, new MemberFailure('timed-out', 'url', 'no answer'));
  await answers(cutOff, limits);
  assert.deepEqual(await standingOf(cutOff, limits), { id: '7', leader: '0' });
  assert.deepEqual(await standingOf(member(denied, denied), limits), { id: '7', leader: undefined });
  const wrongPassword = new MemberFailure('refused', 'url', 'etcdserver: authentication failed');
  await assert.rejects(answers(member(wrongPassword, wrongPassword), limits), wrongPassword);
});
