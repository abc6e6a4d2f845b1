import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { unloggedTables } from '../../src/adapters/postgres/checkup/unlogged.js';
import { LocalTrials } from '../../src/adapters/postgres/rehearsal/local.js';
import { clientOf } from './postgres-client.js';
import type { Member } from './server-member.js';
import { Members } from './server-members.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();
const never = new AbortController().signal;

describe('ten databases with slow logins, which take as long as hundreds', () => {
  let members: Members;
  let primary: Member;
  let standby: Member;

  before(async () => {
    members = await Members.prepare();
    ({ old: primary, next: standby } = await members.startPair());
    const { socketDir: host, port } = primary.options.local;
    await primary.ask('CREATE DATABASE tenant1');
    const first = clientOf({ host, port, database: 'tenant1' });
    await first.connect();
    await first.query('CREATE UNLOGGED TABLE unused (id int)');
    await first.end();
    for (let n = 2; n <= 8; n += 1) await primary.ask(`CREATE DATABASE tenant${n} TEMPLATE tenant1`);
    const last = clientOf({ host, port, database: 'tenant8' });
    await last.connect();
    await last.query('CREATE UNLOGGED TABLE carts AS SELECT 1');
    await last.query(`CREATE EXTENSION hstore; UPDATE pg_proc SET probin = 'lost' WHERE proname = 'akeys'`);
    await last.end();
    await standby.catchesUpWith(primary);
    for (const member of [primary, standby]) {
      member.configure('post_auth_delay = 1');
      await member.ask('SELECT pg_reload_conf()');
    }
  });
  after(() => members.remove());

  it('the search for unlogged tables covers all, or names those for which its caller had no time', async () => {
    const { local } = primary.options;
    assert.deepEqual(await unloggedTables(local, never), {
      names: ['tenant8.public.carts'],
      count: 1,
      skipped: [],
    });
    assert.ok((await unloggedTables(local, AbortSignal.timeout(2_900))).skipped.includes('tenant8'));
  });

  it('the rehearsal for a switchover covers all, and the one for the status does not wait for that', async () => {
    assert.ok((await new LocalTrials(standby.options).run('more', 1, never)).untried > 0);
    const { failures, untried } = await new LocalTrials(standby.options).run('all', 1, never);
    const lacking = failures.flatMap(({ part, about }) => (part === 'library' ? about : []));
    assert.deepEqual([lacking, untried], [['tenant8'], 0]);
  });
});
