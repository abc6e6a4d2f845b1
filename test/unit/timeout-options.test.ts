import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { flagNames } from '../../src/config/options.js';
import { runWithDeadline, untilAborted } from '../../src/util/time/deadline.js';
import { describeLimit, growsWith, nameLimitsOf, setBy } from '../../src/util/time/limits.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const root = fileURLToPath(new URL('../../../src', import.meta.url));
const sources = readdirSync(root, { recursive: true, encoding: 'utf8' })
  .filter((file) => file.endsWith('.ts') && !file.startsWith('config/'))
  .map((file) => ({
    file,
    text: readFileSync(join(root, file), 'utf8').replace(/^\s*(\/\/|\/?\*).*$/gm, ''),
  }));

/** The second argument of the call whose arguments begin at `start`. */
function secondArgument(text: string, start: number): string {
  const found = [''];
  let depth = 0;
  for (const [token] of text.slice(start, start + 1_000).matchAll(/'[^']*'|`[^`]*`|[^]/g)) {
    if (/^[([{]$/.test(token)) depth += 1;
    if (/^[)\]}]$/.test(token)) depth -= 1;
    if (token !== ',' || depth > 0) found.push(`${found.pop() ?? ''}${token}`);
    else if (found.push('') > 2) break;
  }
  return found[1]?.trim() ?? '';
}

/** The files whose variable limits need no name, and why. */
const UNNAMED: Readonly<Record<string, string>> = {
  'managers/pacemaker/orders.ts': 'Pacemaker sets the limit',
  'member/observe/checkup-watch.ts': 'the error is dropped',
  'member/observe/peers.ts': 'no option changes the limit',
  'adapters/pgbouncer/console.ts': 'no option changes the limit',
  'adapters/pgbouncer/pausing/pause-executor.ts': 'the switchover adds pause-timeout to the error',
  'adapters/postgres/client/handshake-probe.ts': 'no option changes the limit',
  'adapters/postgres/client/login-probes.ts': 'the error is dropped',
  'adapters/postgres/client/route-probe.ts': 'no option changes the limit',
  'adapters/postgres/client/wal-disk.ts': 'the error is dropped',
  'operations/import/local.ts': 'there is no limit',
  'util/time/advancing.ts': 'there is no limit',
  'operations/switchover/pausing/sessions.ts': 'no option changes the limit',
  'proxy/endpoints/read-only-endpoint.ts': 'the switchover adds pause-timeout to the error',
  'operations/switchover/rehearse.ts': 'the limit ends the wait without an error',
  'util/time/cpu-wait.ts': 'the error is dropped',
  'util/files/user-file.ts': 'no option changes the limit',
  'setup/vip/probe.ts': 'no option changes the limit',
};

/** The files with a sentence about a span that no option changes, or that has not run out. */
const OTHER_SPANS: readonly string[] = [
  'adapters/etcd/client/registration.ts',
  'adapters/etcd/stores/switchover/lock.ts',
  'adapters/postgres/client/senders.ts',
  'member/replication/proof.ts',
  'setup/steps.ts',
];

/** These options end no wait with a message. */
const SILENT: readonly string[] = ['agent-start-timeout', 'etcd-keep-alive-timeout'];

describe('a message about a timeout', () => {
  afterEach(() => nameLimitsOf(new Map()));

  it('names the option that changes the limit', async () => {
    nameLimitsOf(new Map([['etcd-timeout', 3_000]]));
    await assert.rejects(
      runWithDeadline('reading', setBy(3_000, 'etcd-timeout'), new AbortController().signal, untilAborted),
      { message: 'reading: no answer within 3s (etcd-timeout)' },
    );
    assert.equal(describeLimit(growsWith(6_000, 'etcd-timeout')), '6s (depends on etcd-timeout)');
  });

  it('names no option that would not help', () => {
    nameLimitsOf(new Map([['etcd-timeout', 3_000]]));
    assert.equal(describeLimit(setBy(5_000, 'etcd-timeout')), '5s');
    assert.equal(describeLimit(growsWith(3_000, 'pause-timeout')), '3s');
  });

  it('comes from a deadline that is fixed, or says where it is from', () => {
    const forgotten = sources.flatMap(({ file, text }) =>
      [...text.matchAll(/\b(?:runWithDeadline|runUntil)\(/g)]
        .map((call) => secondArgument(text, call.index + call[0].length))
        .filter((limit) => !/^([A-Z_]+$|(setBy|growsWith|limitOf)\()/.test(limit))
        .filter((limit) => !text.includes(`${limit}: Limit`) && !Object.hasOwn(UNNAMED, file))
        .map((limit) => `${file}: ${limit}`),
    );
    assert.deepEqual(forgotten, [], 'wrap these limits in setBy() or growsWith()');
  });

  it('has its option beside the span, if it is written by hand', () => {
    const sentence =
      /(?:after|(?:not|no) [^`$]*within) \$\{formatDuration\((?![A-Z_]+\))[^}]*\}(?! \([^)]*-timeout\))/g;
    const forgotten = sources
      .filter(({ file }) => !OTHER_SPANS.includes(file))
      .flatMap(({ file, text }) => [...text.matchAll(sentence)].map(([found]) => `${file}: ${found}`));
    assert.deepEqual(forgotten, [], 'use describeLimit()');
  });

  it('exists for each such option, and names no other', () => {
    const code = sources.map(({ text }) => text.replace(/config\['[a-z-]+'\]/g, '')).join('\n');
    const options: readonly string[] = flagNames.filter((name) => name.endsWith('-timeout'));
    const told = sources
      .filter(({ file }) => !/^(cli|setup)\//.test(file))
      .map(({ text }) => text.replace(/config\['[a-z-]+'\]/g, ''));
    assert.deepEqual(
      options.filter((name) => !SILENT.includes(name) && !told.some((text) => text.includes(name))),
      [],
    );
    const named = [
      ...code.matchAll(/(?:setBy|growsWith)\([^']*'([a-z-]+-timeout)'|option: '([a-z-]+-timeout)'/g),
    ];
    assert.deepEqual(
      named.map(([, one, other]) => one ?? other ?? '').filter((name) => !options.includes(name)),
      [],
    );
  });
});
