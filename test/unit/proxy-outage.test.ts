import assert from 'node:assert/strict';
import { it } from 'node:test';
import { Outage } from '../../src/proxy/holding/outage.js';
import { FakeBouncer } from '../fakes/bouncer.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

it("PgBouncer's limits for a wait are lifted during an upgrade, also after a RELOAD, and then return", async () => {
  const [bouncer, stop, { signal }] = [new FakeBouncer(), new AbortController(), new AbortController()];
  bouncer.fileSettings.set('client_login_timeout', '60');
  bouncer.file = () => [];
  await bouncer.reload(signal);
  const limits = async (): Promise<string> =>
    `${await bouncer.setting('query_wait_timeout', signal)} ${await bouncer.setting('client_login_timeout', signal)}`;
  const outage = new Outage(() => [bouncer], new FakeLog());
  const running = outage.run(stop.signal);
  assert.equal(await limits(), '120 60');
  outage.isOn.set(true);
  await eventually(async () => (await limits()) === '0 0');
  bouncer.fileSettings.set('query_wait_timeout', '30');
  await bouncer.reload(signal);
  await eventually(async () => (await limits()) === '0 0');
  stop.abort();
  await running;
  assert.equal(await limits(), '30 60');
});
