import assert from 'node:assert/strict';
import { it } from 'node:test';
import {
  DISPLACED_TIMEOUT,
  IMPORT_WAL_TIMEOUT,
  withCap,
  withoutCap,
} from '../../src/adapters/postgres/settings/receiver-timeout.js';
import { settingsIn } from '../../src/adapters/postgres/settings/settings.js';
import { withoutOwnSettings } from '../../src/setup/takeover/own-settings.js';

const capped = { [DISPLACED_TIMEOUT]: '5min', wal_receiver_timeout: '5000ms' };

it("the cap keeps the administrator's value through any number of starts, and gives it back", () => {
  assert.deepEqual(withCap({ wal_receiver_timeout: '5min' }), capped);
  assert.deepEqual({ ...capped, ...withCap(capped) }, capped);
  assert.deepEqual(withoutCap(capped), { wal_receiver_timeout: '5min', [DISPLACED_TIMEOUT]: undefined });
  assert.deepEqual(withoutCap({ wal_receiver_timeout: '5min' }), {});
});

it('neither the value of an import nor one that was reset comes back', () => {
  assert.deepEqual(withCap({ wal_receiver_timeout: IMPORT_WAL_TIMEOUT }), { wal_receiver_timeout: '5000ms' });
  assert.deepEqual(withCap({ [DISPLACED_TIMEOUT]: '5min' }), { ...capped, [DISPLACED_TIMEOUT]: undefined });
});

it('a server that is handed back has that value too', () => {
  const text = `${DISPLACED_TIMEOUT} = '5min'\nwal_receiver_timeout = '5000ms'\n`;
  assert.equal(withoutOwnSettings(text, settingsIn(text), {}), "wal_receiver_timeout = '5min'\n");
});
