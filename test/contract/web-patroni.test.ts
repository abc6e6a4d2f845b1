import assert from 'node:assert/strict';
import { after, before, it } from 'node:test';
import { programFile } from '../../src/util/files/package-root.js';
import type { PageAnswer, PageView } from '../../src/web/view.js';
import { eventually } from '../support/eventually.js';
import { EtcdServers } from './etcd-server.js';
import { PatroniServers } from './patroni-servers.js';
import { freePort, ServerProcess } from './server-process.js';

let patroni: PatroniServers, etcd: EtcdServers;
before(async () => ([patroni, etcd] = await Promise.all([PatroniServers.start(), EtcdServers.start()])));
after(() => Promise.all([patroni.stop(), etcd.stop()]));

/** @returns the address of the page */
async function supervise(
  test: { after(end: () => Promise<void>): void },
  ...more: readonly string[]
): Promise<string> {
  const [api, http] = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`];
  const options = {
    ...{ 'cluster-manager': 'patroni', 'patroni-urls': patroni.members[0]?.url ?? '' },
    ...{ 'patroni-user': 'operator', 'patroni-password': 'secret', 'health-check-timeout': '20s' },
    ...{ 'etcd-endpoints': etcd.endpoints.join(), 'bind-address': api, 'failover-api-endpoints': api },
    'http-address': http,
  };
  const flags = Object.entries(options).map(([name, value]) => `--${name}=${value}`);
  const daemon = new ServerProcess(process.execPath, [programFile(), 'supervise', ...flags, ...more]);
  test.after(() => daemon.end('SIGTERM'));
  const answers = async (): Promise<boolean> => {
    assert.ok(daemon.running, daemon.output);
    return (await fetch(`http://${http}/healthz`).catch(() => undefined)) !== undefined;
  };
  await eventually(answers, { limit: 60_000, every: 100 });
  return `http://${http}/`;
}

it('the web page shows the members of a Patroni cluster', async (test) => {
  const url = await supervise(test);
  let view: PageView | undefined;
  const isWell = async (): Promise<boolean> => {
    ({ view } = (await (await fetch(`${url}page/state`)).json()) as PageAnswer);
    return view?.verdict.level === 'well';
  };
  await eventually(isWell, { limit: 90_000, every: 200 }).catch(() => assert.fail(JSON.stringify(view)));
  assert.deepEqual(view?.members.map(({ role, link }) => `${role} ${link}`).sort(), [
    'primary none',
    'standby async',
    'standby async',
  ]);
});

it('the option web-page turns the page off, and leaves the metrics on', async (test) => {
  const url = await supervise(test, '--web-page=false');
  const answers = await Promise.all(['', 'page/state', 'metrics'].map((path) => fetch(url + path)));
  assert.deepEqual(
    answers.map(({ status }) => status),
    [404, 404, 200],
  );
});
