import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { promisify } from 'node:util';
import type { ManagerHost } from '../../src/domain/move/former-manager.js';
import { formerPatroni } from '../../src/managers/patroni/former.js';
import { EtcdServers } from './etcd-server.js';

const KEY = '/service/shop/config';

/** On this host, somebody else stores `rival` between pgcm's read and its write. */
function overtakenBy(rival: object): ManagerHost {
  const hook = [
    'from patroni.dcs.etcd3 import Etcd3',
    'write = Etcd3.set_config_value',
    `Etcd3.set_config_value = lambda dcs, *args: write(dcs, '${JSON.stringify(rival)}') and write(dcs, *args)`,
  ].join('\n');
  return {
    run: async (program, [, script], { input }) => {
      const running = promisify(execFile)(program, ['-c', `${hook}\n${script}`]);
      running.child.stdin?.end(input);
      return (await running).stdout;
    },
    read: () => assert.fail(),
  };
}

describe("pausing Patroni while another host changes the cluster's configuration", () => {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-patroni-'));
  const launch = {
    program: '/usr/bin/python3',
    configFile: join(folder, 'shop.yml'),
    folder,
    environment: {},
  };
  let etcd: EtcdServers;
  before(async () => {
    etcd = await EtcdServers.start();
    const etcd3 = { hosts: etcd.endpoints.map((url) => new URL(url).host) };
    const postgresql = { data_dir: folder };
    writeFileSync(launch.configFile, JSON.stringify({ scope: 'shop', name: 'pg02', etcd3, postgresql }));
  });
  after(async () => {
    await etcd.stop();
    rmSync(folder, { recursive: true });
  });

  const stored = async (): Promise<unknown> => JSON.parse(String(await etcd.get(KEY)));

  for (const pause of [true, false]) {
    it(`accepts that the other host was the first to ${pause ? 'pause' : 'resume'}`, async () => {
      await etcd.etcdctl(['put', KEY, JSON.stringify({ pause: !pause })]);
      await formerPatroni.setPaused(overtakenBy({ pause, ttl: 40 }), launch, pause);
      assert.deepEqual(await stored(), { pause, ttl: 40 });
    });
  }

  it('fails for any other change, and keeps that change', async () => {
    await etcd.etcdctl(['put', KEY, '{"ttl":30}']);
    await assert.rejects(formerPatroni.setPaused(overtakenBy({ ttl: 40 }), launch, true), {
      stderr: /was not changed\. Run this command again/,
    });
    assert.deepEqual(await stored(), { ttl: 40 });
  });
});
