import assert from 'node:assert/strict';
import { it } from 'node:test';
import { clientFilter, clientLines } from '../../src/cli/inspect/client-table.js';
import type { ListedClient, ProxyClients } from '../../src/domain/observation/clients.js';
import { ClientCollector } from '../../src/member/api/client-collector.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

type Send = (proxy: string, text: string, isLast?: boolean, caller?: string) => void;

async function collect(answer: (send: Send) => void): Promise<readonly string[]> {
  const collector: ClientCollector = new ClientCollector({
    proxies: () => Promise.resolve(['app1', 'app2'].map((id) => ({ id, host: id, version: '1' }))),
    request: ({ id: request }) =>
      Promise.try(answer, (proxy, text, isLast = true, caller = proxy) =>
        collector.deliver({ request, proxy, data: Buffer.from(text), isLast }, caller),
      ),
    speaksFor: (caller, { id }) => caller === id,
  });
  const found: readonly ProxyClients[] = await collector.collect(
    { api: '', wait: 1_000 },
    new AbortController().signal,
  );
  return found.map(({ proxy, data }) => `${proxy}:${data.toString()}`);
}

it("a member joins the parts of each proxy's list, and drops an unfinished one", async () => {
  const found = await collect((send) => {
    send('app1', 'a', false);
    send('app2', 'x', false);
    send('app1', 'b');
  });
  assert.deepEqual(found, ['app1:ab', 'app2:']);
});

it('a host can neither answer for another, nor take its room', async () => {
  const found = await collect((send) => {
    assert.throws(() => send('app2', 'forged', true, 'app1'), { code: 'forbidden' });
    assert.throws(() => send('app3', 'x'), { code: 'refused' });
    assert.throws(() => send('app1', 'x'.repeat(2_000_000)), { code: 'refused' });
    send('app2', 'own');
    assert.throws(() => send('app2', 'again'), { code: 'refused' });
  });
  assert.deepEqual(found, ['app1:', 'app2:own']);
});

const CLIENT: ListedClient = {
  ...{
    host: 'app1',
    endpoint: 'pooled',
    role: 'shop',
    database: 'a.b',
    application: 'web',
    address: '10.0.0.1',
  },
  ...{ port: 1, tls: false, state: 'idle', wait: '', elapsed: undefined, member: undefined, pid: undefined },
};

it('a filter needs every field, and one of the values of each', () => {
  const keeps = (line: string): boolean => clientFilter(line.split(' '))(CLIENT);
  assert.deepEqual(
    ['role=shop role=x', 'role=s* tls=no', 'wait=', 'role=shop host=app', 'database=a..'].map(keeps),
    [true, true, true, false, false],
  );
  for (const word of ['shop', 'user=shop', 'tls=off']) assert.throws(() => keeps(word), { code: 'usage' });
});

it('clients that are alike share a line, and a name cannot add one', () => {
  const clients = [CLIENT, { ...CLIENT, port: 2 }, { ...CLIENT, role: 'a\nb' }];
  const lines = (verbose: boolean): string[] =>
    clientLines(clients, verbose)
      .flatMap(({ text }) => text.split('\n'))
      .slice(2);
  assert.deepEqual([lines(false).map((line) => line[0]), lines(true).length], [['2', '1'], 3]);
});
