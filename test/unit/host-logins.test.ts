import assert from 'node:assert/strict';
import { it } from 'node:test';
import {
  whyNotServable,
  withHostRoles,
  type HostLogin,
  type HostLogins,
} from '../../src/domain/cluster/host-logins.js';
import type { HostRecords } from '../../src/domain/cluster/hosts.js';
import { HostRoleKeeper } from '../../src/member/duties/host-role-keeper.js';
import { FakeLog } from '../fakes/log.js';

it("a rule for pgcm_proxy is extended to the hosts' roles, and nothing else changes", () => {
  for (const [rule, extended] of [
    ['hostssl  postgres  pgcm_proxy  all  md5', 'hostssl  postgres  +pgcm_proxy  all  md5'],
    ['host a, b x, "pgcm_proxy",y all reject\r', 'host a, b x, +pgcm_proxy,y all reject\r'],
    ['\thost "a b" pgcm_proxy ::1/128 md5 # pgcm_proxy', '\thost "a b" +pgcm_proxy ::1/128 md5 # pgcm_proxy'],
  ] as const) {
    assert.equal(withHostRoles(`${rule}\n${rule}\n`), `${extended}\n${extended}\n`);
    assert.equal(withHostRoles(extended), extended);
  }
  const others = `# host all pgcm_proxy all md5\nhost pgcm_proxy all all md5\nhost all pgcm_proxy2,"a,pgcm_proxy" all md5`;
  assert.equal(withHostRoles(others), others);
});

it('a list has only names that PostgreSQL can have', () => {
  assert.equal(whyNotServable(['*', `it's "é"`, 'x'.repeat(63)]), undefined);
  for (const name of ['', 'a\nb', 'é'.repeat(32)]) assert.match(whyNotServable([name]) ?? '', /not the name/);
});

const app: HostLogin = { kind: 'app', identity: 'a', role: 'r', serves: [], hash: 'h', state: 'own' };
const nobody: HostRecords = { admitted: [], removed: [] };
const { signal } = new AbortController();

async function keeperOf(stored: HostLogins) {
  const postgres = { isUp: true, got: [] as (readonly HostLogin[])[] };
  const keeper = new HostRoleKeeper({
    follow: (onChange) => {
      onChange(() => stored);
      return Promise.resolve();
    },
    apply: ({ hosts }) => {
      if (!postgres.isUp) return Promise.reject(new Error('down'));
      postgres.got.push(hosts);
      return Promise.resolve({ done: [], problems: [] });
    },
    log: new FakeLog(),
  });
  await keeper.follow(() => undefined, signal);
  const rounds = async (isPrimary: boolean, records = nobody): Promise<typeof postgres.got> => {
    for (let round = 0; round < 10; round += 1) await keeper.keep(records, isPrimary, signal);
    return postgres.got.splice(0);
  };
  return { postgres, rounds };
}

it("an etcd without any host's record takes no role away", async () => {
  const { rounds } = await keeperOf({ hosts: [], isSharedClosed: false });
  assert.deepEqual(await rounds(true), []);
});

it('the primary compares in each round, and a standby only after a change, once it answers', async () => {
  const { postgres, rounds } = await keeperOf({ hosts: [app], isSharedClosed: true });
  postgres.isUp = false;
  await rounds(false);
  postgres.isUp = true;
  assert.deepEqual((await rounds(false))[0], [app]);
  assert.deepEqual(await rounds(false), []);
  assert.equal((await rounds(true)).length, 10);
});

it('a removal outranks the record of a role, which an earlier release leaves behind', async () => {
  const { rounds } = await keeperOf({ hosts: [app], isSharedClosed: true });
  await rounds(false);
  const removed = [{ kind: 'app', name: 'a', identity: 'a', address: '' }] as const;
  assert.deepEqual((await rounds(false, { admitted: [], removed }))[0], []);
});
