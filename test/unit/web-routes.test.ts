import assert from 'node:assert/strict';
import { once } from 'node:events';
import { get, type IncomingMessage, type OutgoingHttpHeaders } from 'node:http';
import { text as textOf } from 'node:stream/consumers';
import { after, before, describe, it } from 'node:test';
import { describeTransaction } from '../../src/checks/findings/transactions.js';
import { viewText } from '../../src/web/conceal.js';
import type { PageAnswer, PageView } from '../../src/web/view.js';
import { reportOf } from '../fakes/history.js';
import { WatchedCluster } from '../fakes/watched-cluster.js';
import { problemsOf } from '../support/config.js';
import { eventually } from '../support/eventually.js';
import { servePage, type PageServer } from '../support/page-server.js';
import { Statement } from '../../src/domain/checks/statements.js';

export const needsRealTime = 'the tests talk to a real HTTP server';

const blocker = describeTransaction({
  ...{ pid: 7, user: 'app', database: 'shop', application: 'a: b', address: '::1', age: 61_500 },
  ...{
    state: 'idle in transaction (aborted)',
    query: new Statement("UPDATE cards\nSET number = '4111 1111'"),
  },
});

describe('the paths of the web page', () => {
  const cluster = new WatchedCluster();
  let server: PageServer;
  before(async () => {
    const steps = [{ name: 'pause', ms: 5, error: blocker }];
    cluster.reports = [reportOf('run', { outcome: 'rolled-back', message: `on pg01, ${blocker}`, steps })];
    cluster.start();
    await eventually(() => cluster.view !== undefined);
    server = await servePage(() => cluster.view, { hosts: ['DB.example.com', ''] });
  });
  after(() => Promise.all([server.stop(), cluster.stop()]));

  async function ask(path: string, headers: OutgoingHttpHeaders = {}) {
    const { port } = server;
    const request = get({ host: '127.0.0.1', port, path, headers, agent: false });
    const [response] = (await once(request, 'response')) as [IncomingMessage];
    return { status: response.statusCode, headers: response.headers, body: await textOf(response) };
  }

  it('serve every file that the page names, and forbid all others', async () => {
    const { body, headers } = await ask('/');
    assert.match(String(headers['content-security-policy']), /^default-src 'none'; script-src 'self';/);
    const files = [...body.matchAll(/(?:src|href)="([^"]+)"/g)].map(([, name = '']) => name);
    assert.equal(files.length, 3);
    for (const name of files) assert.equal((await ask(`/${name}`)).status, 200, name);
    assert.equal((await ask('/page/../build.json')).status, 404);
  });

  it('accept addresses and known names', async () => {
    for (const host of [
      'localhost:9000',
      '10.0.0.11:8632',
      '[::1]:8632',
      'db.example.com',
      'Db.Example.com.:80',
    ])
      assert.equal((await ask('/page/state', { host })).status, 200, host);
  });

  it('refuse other names, and say what to do', async () => {
    for (const host of [
      'other.example',
      '127.0.0.1.example',
      'localhost.example',
      'x.db.example.com',
      ':80',
      'a b',
    ]) {
      for (const path of ['/', '/page/state']) {
        const { status, body } = await ask(path, { host });
        assert.equal(status, 421, host);
        assert.match(body, /^pgcm does not show its page under the name .* web-page-hosts/);
      }
    }
    const problems = await problemsOf({ flags: { 'web-page-hosts': 'db.example.com:8632' } });
    assert.match(problems.join(), /is not a host name: write it without/);
  });

  it('show no statement, not even on loopback', async () => {
    const { body } = await ask('/page/state');
    assert.doesNotMatch(body, /4111|cards/);
    assert.match(
      (JSON.parse(body) as PageAnswer).view?.events[0]?.text ?? '',
      /pid 7 .* statement is hidden/,
    );
  });

  it('hide statements in the reports of the first release, and passwords in any text', () => {
    const shown = (host: string): string =>
      (JSON.parse(viewText({ ...(cluster.view ?? assert.fail()), host })) as PageView).host;
    assert.doesNotMatch(shown(blocker.replace('has had', 'has')), /4111/);
    for (const text of [
      'invalid value "host=a password=hunter2 port=1"',
      "primary_conninfo = 'password=''my hunter2'' port=1'",
      'command failed: AWS_SECRET_ACCESS_KEY=hunter2 upload',
      'postgresql://app:hunter2@pg01/app',
      "active: ALTER ROLE app PASSWORD 'it''s hunter2'",
    ]) {
      assert.match(shown(text), /\(hidden\)/);
      assert.doesNotMatch(shown(text), /hunter2/);
    }
    const harmless = 'password authentication failed for user "app": check postgres-password-file';
    assert.equal(shown(harmless), harmless);
    assert.equal(shown('pg\u202e10\n\u001b[2J'), 'pg10 [2J');
    assert.equal(shown('x'.repeat(100_000)).length, 2_001);
  });
});
