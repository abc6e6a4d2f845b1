import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { parseCommandLine } from '../../src/cli/parse.js';
import { isOptionName, options } from '../../src/config/options.js';
import { packageFile } from '../../src/util/files/package-root.js';

for (const name of ['proxy', 'supervise'] as const) {
  describe(`systemd/pgcm-${name}.service`, () => {
    const unit = readFileSync(packageFile('systemd', `pgcm-${name}.service`), 'utf8');
    const setting = (key: string): string => new RegExp(`^${key}=(.*)$`, 'm').exec(unit)?.[1] ?? '';

    it(`starts pgcm ${name} with valid options`, () => {
      const [program, ...args] = setting('ExecStart').split(' ');
      assert.equal(program, '/usr/bin/pgcm');
      const invocation = parseCommandLine(args);
      assert.ok(invocation.kind === 'command' && invocation.topic === name);
      assert.deepEqual(invocation.problems, []);
    });

    it('mentions no unknown pgcm option in its comments', () => {
      const comments = unit.match(/^#.*/gm)?.join('\n') ?? '';
      const named = comments.replace(/docs\/\S+/g, '').match(/\b[a-z]+(-[a-z]+)+\b/g) ?? [];
      const unknown = named.filter((word) => !isOptionName(word) && word !== 'pgcm-proxy');
      assert.deepEqual(unknown, []);
    });

    it('is restarted no matter how often it fails', () => {
      assert.equal(setting('Restart'), 'always');
      assert.equal(setting('StartLimitIntervalSec'), '0');
    });

    it('does not run as root, and may write to the folders that it needs', () => {
      assert.match(setting('User'), /^pgcm/);
      assert.equal(setting('ProtectSystem'), 'strict');
      if (name === 'supervise') return;
      const folderOf = (path: string): string => path.slice(0, path.lastIndexOf('/'));
      assert.equal(setting('ReadWritePaths'), folderOf(options['pgbouncer-config-file'].default));
      assert.equal(`/run/${setting('RuntimeDirectory')}`, folderOf(options['proxy-socket'].default));
    });
  });
}

describe('systemd/patroni.conf', () => {
  it('contains only empty assignments, and each one resets a setting of pgcm-supervise.service', () => {
    const settings = (...path: string[]): readonly string[] =>
      readFileSync(packageFile('systemd', ...path), 'utf8').match(/^\w+=.*$/gm) ?? [];
    const keys = settings('pgcm-supervise.service').map((line) => line.slice(0, line.indexOf('=')));
    const removed = settings('patroni.conf');
    assert.ok(removed.length > 0);
    assert.deepEqual(
      removed.filter((line) => !line.endsWith('=') || !keys.includes(line.slice(0, -1))),
      [],
    );
  });
});

it('with the systemd drop-ins for Pacemaker, pgcm supervise runs with the groups pgcm and haclient', () => {
  const guide = readFileSync(packageFile('docs', 'pacemaker.md'), 'utf8');
  const dropIns = [...guide.matchAll(/systemd\/([a-z]+\.conf)/g)].map(([, name = '']) => name);
  assert.equal(dropIns.length, 2);
  // Combine the files as systemd does: it reads drop-ins in the order of their names, and an empty
  // `SupplementaryGroups=` removes all groups that were set before.
  const groups = ['pgcm-supervise.service', ...dropIns.sort()]
    .flatMap(
      (name) => readFileSync(packageFile('systemd', name), 'utf8').match(/^SupplementaryGroups=.*$/gm) ?? [],
    )
    .map((line) => line.replace('SupplementaryGroups=', ''))
    .reduce<readonly string[]>((before, group) => (group === '' ? [] : [...before, group]), []);
  assert.deepEqual(groups, ['pgcm', 'haclient']);
});

it('the slices protect as much memory as the services in them', () => {
  const megabytes = (file: string): number =>
    Number(/^MemoryMin=(\d+)M$/m.exec(readFileSync(packageFile('systemd', file), 'utf8'))?.[1]);
  // The session endpoint, and the read-only one.
  const endpoints = 2 * megabytes('pgcm-pgbouncer@.service');
  const all = [
    'pgcm-supervise.service',
    'pgcm-proxy.service',
    'pgcm-etcd.service',
    'pgcm-relay.service',
    'pgbouncer.conf',
  ]
    .map(megabytes)
    .reduce((sum, one) => sum + one, endpoints);
  const generator = readFileSync(packageFile('package', 'memory-generator'), 'utf8');
  assert.match(generator, new RegExp(`^wanted=${all}$[^]*pgbouncer\\.slice' ${endpoints}$`, 'm'));
});
