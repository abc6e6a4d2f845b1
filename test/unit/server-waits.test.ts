import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { parseTitle } from '../../src/adapters/postgres/process/process-table.js';
import { causeOfWait, ExplainedWait, runUnlessExplained } from '../../src/adapters/postgres/process/waits.js';
import type { AccessCause } from '../../src/domain/checks/server-access.js';
import { LoginCheck } from '../../src/member/observe/login-check.js';
import { untilAborted } from '../../src/util/time/deadline.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime({ limit: 200_000 });

it('reads the titles of processes, whatever the cluster, the role and the database are called', () => {
  for (const [title, kind, activity] of [
    ['postgres: walwriter \0\0\0', 'walwriter', ''],
    ['postgres: 15/main: startup recovering 000000010000000000000003 waiting', 'startup', 'recovering 000000010000000000000003 waiting'],
    ['postgres: 15/main: walreceiver streaming 0/3000060', 'walreceiver', 'streaming 0/3000060'],
    ['postgres: 15/main: walsender replicator fd00::2(4711) streaming 0/3000060', 'walsender', 'streaming 0/3000060'],
    ['postgres: app my db 10.0.0.4(4711) startup waiting', 'client', 'startup waiting'],
    ['postgres: walwriter startup [local] ', 'client', ''],
    ['postgres: autovacuum worker startup', 'other', ''],
    ['/usr/lib/postgresql/15/bin/postgres\0-D\0/data\0', 'other', ''],
  ] as const)
    assert.deepEqual(parseTitle(title), { kind, activity }, title);
}); // oxfmt-ignore

describe('why PostgreSQL owes an answer', () => {
  const busy = Array.from({ length: 16 }, () => 'R SELECT');
  for (const [what, table, owing, runnable, expected] of [
    ['a login behind a lock', ['S', 'S startup waiting'], 'login', 1, 'lock'],
    ['the same beside a debugged backend', ['S', 'S authentication waiting', 't idle'], 'login', 1, 'lock'],
    ['the same with a frozen postmaster', ['T', 'S startup waiting'], 'login', 1, 'stuck'],
    ["an application's own lock", ['S', 'S UPDATE waiting'], 'login', 1, 'silent'],
    ['a query behind a lock', ['S', 'S SELECT waiting'], 1, 1, 'lock'],
    ["a commit on a hanging disk, beside another's lock", ['S', 'D COMMIT', 'S UPDATE waiting'], 1, 1, 'stuck'],
    ['a postmaster, which takes no locks', ['S', 'S startup waiting'], 'postmaster', 1, 'silent'],
    ['many busy queries', ['S', ...busy, 'D INSERT'], 'login', 1, 'overload'],
    ['a few busy queries', ['S', ...busy.slice(1)], 'login', 15, 'silent'],
    ['other busy programs', ['R'], 'postmaster', 16, 'overload'],
    ['a server that wants no processor on a busy host', ['S', 'D COMMIT'], 1, 99, 'stuck'],
    ['a frozen postmaster on a busy server', ['T', ...busy], 'postmaster', 99, 'stuck'],
  ] as const) {
    it(`${what}: ${expected}`, () => {
      const processes = table.map((line, pid) => ({ pid, kind: 'client' as const, state: line.charAt(0), activity: line.slice(2) }));
      assert.equal(causeOfWait(processes, owing, { runnable, processors: 2 }), expected);
    });
  }
}); // oxfmt-ignore

it('a wait is no hang if it has had an excuse at any time', async () => {
  let looks = 0;
  const excuse = (): AccessCause | undefined => ((looks += 1) === 4 ? 'overload' : undefined);
  const wait = (): Promise<void> =>
    runUnlessExplained('a login', 10_000, new AbortController().signal, excuse, untilAborted);
  await assert.rejects(wait(), ExplainedWait);
  await assert.rejects(wait(), /no answer within/);
});

for (const cause of ['lock', 'full', 'overload', 'refused', 'closed', 'silent', 'stuck'] as const) {
  it(`logins that keep failing (${cause}) ${cause === 'stuck' ? 'are a' : 'are no'} hang, and their return is noticed`, async () => {
    let fails = true;
    const check = new LoginCheck({
      ...{ hang: 10_000, isPrimary: () => true, onChange: () => undefined },
      comparison: { fault: undefined, see: () => Promise.resolve() },
      probes: {
        login: (_limit, signal) => setTimeout(1_000, fails ? { cause } : undefined, { signal }),
        isFrozen: () => Promise.resolve(false),
        explain: () => assert.fail(),
        endOrphans: () => Promise.resolve(),
      },
    });
    const stop = new AbortController();
    const running = check.run(stop.signal);
    await setTimeout(60_000);
    assert.deepEqual([check.failure?.cause, check.hangs], [cause, cause === 'stuck']);
    fails = false;
    await setTimeout(25_000);
    assert.equal(check.failure, undefined);
    stop.abort();
    await running;
  });
}
