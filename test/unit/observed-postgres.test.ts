import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { AccessCause, ServerProcess } from '../../src/domain/checks/server-access.js';
import type { Postgres } from '../../src/domain/postgres.js';
import { observedPostgres } from '../../src/member/api/observed-postgres.js';

const never = new AbortController().signal;

type Given = Partial<{ phase: ServerProcess['phase']; locker: string; isKnown: boolean; login: AccessCause }>;

function shutOut(cause: AccessCause, { phase = 'ready', locker = '', isKnown = false, login }: Given = {}) {
  const logins: string[] = [];
  const fail = (name: string) => () => {
    logins.push(name);
    return Promise.reject(new Error('no login'));
  };
  const process = { phase, role: 'primary', system: '7', streams: false } as const;
  const postgres = observedPostgres(new Proxy({} as Postgres, { get: (_, name) => fail(String(name)) }), {
    server: { process: () => Promise.resolve(process), writtenTimeline: () => Promise.resolve(3) },
    probes: { explain: () => Promise.resolve({ cause }) },
    local: { catalogLocker: () => Promise.resolve(locker || undefined) },
    observer: {
      access: { process, session: isKnown ? { cause } : undefined, login: login && { cause: login } },
    },
  });
  return { postgres, logins };
}

it('a server that shuts pgcm out still shows its role, and the cause', async () => {
  for (const cause of ['lock', 'full', 'overload', 'refused', 'faulty', 'exhausted'] as const) {
    const { postgres } = shutOut(cause);
    assert.deepEqual(await postgres.probe(never), { inRecovery: false, timeline: 3, takesWrites: true });
    assert.equal((await postgres.inspect(never)).accessCause, cause);
  }
});

it('one that hangs or shuts down never seems to take writes', async () => {
  const stopping = shutOut('overload', { phase: 'stopping', isKnown: true });
  for (const { postgres } of [
    shutOut('stuck', { isKnown: true }),
    shutOut('silent'),
    shutOut('silent', { login: 'stuck' }),
    shutOut('closed', { phase: 'starting' }),
    stopping,
  ])
    for (const question of ['state', 'probe', 'inspect'] as const)
      await assert.rejects(postgres[question](never), /no login/);
});

it('one that runs without an answer fails its health checks, but can be inspected for a forced move', async () => {
  for (const [{ postgres }, cause] of [
    [shutOut('closed'), 'closed'],
    [shutOut('stuck', { login: 'silent' }), 'silent'],
  ] as const) {
    for (const question of ['state', 'probe'] as const)
      await assert.rejects(postgres[question](never), /no login/);
    assert.equal((await postgres.inspect(never)).accessCause, cause);
  }
});

it('a lock that only a session can see is named too', async () => {
  const { postgres } = shutOut('silent', { locker: 'PID 5' });
  assert.match((await postgres.inspect(never)).withoutRole ?? '', /wait for a lock .*PID 5/);
});

it('a health check does not wait for a login that is known to hang', async () => {
  const { postgres, logins } = shutOut('lock', { isKnown: true });
  assert.deepEqual([(await postgres.state(never)).inRecovery, logins], [false, []]);
});
