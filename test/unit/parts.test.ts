import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { run as failover } from '../../src/cli/switchover/failover.js';
import { etcdOptions } from '../../src/daemons/parts.js';
import { run as proxy } from '../../src/daemons/proxy/proxy.js';
import { run as supervise } from '../../src/daemons/supervise/supervise.js';
import { loadConfig } from '../../src/config/load.js';
import type { Config, OptionName } from '../../src/config/options.js';
import { options } from '../../src/config/options.js';
import { PgcmError } from '../../src/domain/errors.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { limitOfOption } from '../support/limits.js';

export const needsRealTime = 'the tests run daemons that talk through real sockets';

/** Returns the default configuration, overridden by `flags`. */
async function configWith(flags: Partial<Record<OptionName, string>>): Promise<Config> {
  const entries = Object.entries(flags).map(([name, value]) => [name as OptionName, [value]] as const);
  const { config } = await loadConfig({
    command: undefined,
    flags: new Map(entries),
    env: {},
    problems: [],
    signal: new AbortController().signal,
  });
  return config;
}

/** Wraps `config`, and records in `read` which options were read. */
function watched(config: Config): { readonly config: Config; readonly read: Set<string> } {
  const read = new Set<string>();
  const proxy = new Proxy(config, {
    get(target, name: string) {
      read.add(name);
      return target[name as OptionName];
    },
  });
  return { config: proxy, read };
}

interface Case {
  readonly name: string;
  readonly command: typeof supervise | typeof proxy | typeof failover;
  readonly manager?: string;
  /** Options that the command does not read with this cluster manager. */
  readonly without?: RegExp;
}

/** Options that apply only if pgcm itself runs PostgreSQL. */
const onlyNative =
  /^(member|standby)-|^cluster-members$|^agent-socket$|^(silence|hang|isolation|drain)-timeout$|^postgres-(config|log)-file$/;

const commands: readonly Case[] = [
  {
    ...{ name: 'supervise', command: supervise, manager: 'pacemaker' },
    without: new RegExp(`^patroni-|${onlyNative.source}`),
  },
  {
    name: 'supervise',
    command: supervise,
    manager: 'native',
    without: /^(patroni|pacemaker)-|^agent-socket$/,
  },
  {
    name: 'supervise',
    command: supervise,
    manager: 'patroni',
    // With Patroni, supervise needs neither a local PostgreSQL nor a local PgBouncer.
    without: new RegExp(
      `^(pacemaker|pgbouncer|replication|sync|agent)-|^proxy-socket$|^max-replica-lag$|^postgres-.*-dir$|${onlyNative.source}`,
    ),
  },
  { name: 'proxy', command: proxy },
  { name: 'failover', command: failover },
];

describe('every option has an effect', () => {
  it('the options for the connection to etcd have an effect', async () => {
    const config = await configWith({
      'etcd-keep-alive-time': '41s',
      'etcd-keep-alive-timeout': '42s',
      'etcd-timeout': '43s',
      'etcd-dial-timeout': '44s',
      'etcd-namespace': '/site',
    });
    const { keepAliveTime, keepAliveTimeout, timeout, dialTimeout, namespace } = etcdOptions(
      config,
      undefined,
    );
    assert.deepEqual(
      [keepAliveTime, keepAliveTimeout, timeout, dialTimeout, namespace],
      [
        41_000,
        42_000,
        limitOfOption('etcd-timeout', 43_000, 'set'),
        limitOfOption('etcd-dial-timeout', 44_000, 'set'),
        '/site',
      ],
    );
  });

  for (const { name, command, manager = '', without } of commands) {
    it(`${name}${manager && ` with ${manager}`} reads all of its options`, async () => {
      const folder = mkdtempSync(join(tmpdir(), 'pgcm-parts-'));
      const template = join(folder, 'template');
      writeFileSync(template, '[databases]\napp = host={{.Host}}\n');
      const { config, read } = watched(
        await configWith({
          'pgbouncer-config-template-file': template,
          'pgbouncer-config-file': join(folder, 'pgbouncer.ini'),
          'bind-address': '127.0.0.1:0',
          'http-address': '127.0.0.1:0',
          'etcd-user': 'somebody',
          'probe-user': 'somebody',
          'etcd-password': 'secret',
          'agent-state-dir': folder,
          'member-address': '127.0.0.1',
          'postgres-data-dir': join(folder, 'data'),
          ...(manager === '' ? {} : { 'cluster-manager': manager, 'patroni-urls': 'http://127.0.0.1:1' }),
        }),
      );
      const silent = { write: () => undefined, isTerminal: false };
      const declared = Object.entries(options)
        .filter(([, option]) => (option.commands as readonly string[]).includes(name))
        .map(([option]) => option)
        .filter((option) => !readElsewhere.has(option) && without?.test(option) !== true)
        // The process that collects the data of the web page reads these two, and only for a viewer.
        .filter(
          (option) => name !== 'supervise' || !/^(failover-api-endpoints|health-check-timeout)$/.test(option),
        );
      assert.ok(
        declared.length > 15,
        `more than 15 options of ${name} must be checked, but only ${declared.length} were found`,
      );
      const life = new AbortController();
      const running = command({
        config,
        log: new FakeLog(),
        signal: life.signal,
        env: {},
        stdout: silent,
        stderr: silent,
      });
      const unread = (): readonly string[] => declared.filter((option) => !read.has(option));
      await eventually(() => unread().length === 0).catch(() => undefined);
      life.abort(new PgcmError('aborted', 'the test is over'));
      await running;
      rmSync(folder, { recursive: true });
      assert.deepEqual(unread(), []);
    });
  }
});

/** The test skips these options. Each one is either read by the configuration loader, or is obsolete. */
const readElsewhere = new Set([
  'config-file',
  'log-format',
  'cluster',
  'etcd-password-file',
  'pgbouncer-password-file',
  'postgres-password-file',
  'replication-password-file',
  'patroni-password-file',
  'probe-password-file',
  'api-token-file',
  'api-insecure',
  'allow-endless-pause',
  'postgres-master-crm-xpath',
]);
