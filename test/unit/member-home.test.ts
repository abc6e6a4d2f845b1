import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { HomeFile } from '../../src/daemons/identity/home.js';

describe('whether a machine may act for a member', () => {
  const [OWN, OTHER, PRIVATE] = ['10.0.0.1', '10.0.0.9', '172.16.0.1'];
  const member = { name: 'pg01', address: OWN, api: `${OWN}:8080` };
  let folder: string;
  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'pgcm-home-'));
  });
  afterEach(() => rm(folder, { recursive: true }));

  const on = (boot: string, ...addresses: readonly string[]): HomeFile =>
    new HomeFile(join(folder, 'home.json'), {
      boot: () => Promise.resolve(boot),
      has: (one) => Promise.resolve(addresses.includes(one)),
      addresses: () => addresses,
    });

  async function may(file: HomeFile, configured: string, original: 'up' | 'down'): Promise<boolean> {
    const home = await file.elsewhere(configured, () => Promise.resolve(original === 'up'));
    if (home !== undefined) await file.remember(home);
    return home === undefined;
  }

  it('it may at its first start, and with a damaged file', async () => {
    assert.ok(await may(on('a'), OWN, 'up'));
    await writeFile(on('a').path, '{');
    assert.ok(await may(on('a'), OWN, 'up'));
  });

  it('after a boot, it needs the address, even if the original is down', async () => {
    await on('a', OWN, PRIVATE).settle(member);
    assert.ok(!(await may(on('b', OTHER, PRIVATE), OWN, 'down')));
    assert.ok(await may(on('b', OWN), OWN, 'up'));
  });

  it('a restart while the address is gone works, and keeps the protection', async () => {
    await on('a', OWN).settle(member);
    assert.ok(await may(on('a'), OWN, 'down'));
    await on('a').settle(member);
    assert.ok(!(await may(on('b', OTHER), OWN, 'down')));
  });

  for (const [what, before, configured] of [
    ['with a new member-address', OWN, OTHER],
    ['without member-address', OWN, ''],
    ['behind NAT', PRIVATE, OWN],
  ] as const)
    it(`${what}, it may move, unless it has ever met the original`, async () => {
      await on('a', before).settle(member);
      assert.ok(await may(on('b', OTHER), configured, 'down'));
      assert.ok(!(await may(on('b', OTHER), configured, 'up')));
      assert.ok(!(await may(on('c', OTHER), configured, 'down')));
    });
});
