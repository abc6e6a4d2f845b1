import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { parse } from 'smol-toml';
import { readFileSync } from 'node:fs';
import { alertKinds } from '../../src/cli/explain/catalogue.js';
import { findingKinds } from '../../src/domain/checks/finding-kinds.js';
import { equivalents } from '../../src/managers/registry.js';
import { packageFile } from '../../src/util/files/package-root.js';
import { topics, statusesOf } from '../../src/cli/commands.js';
import type { CommandContext } from '../../src/cli/context.js';
import { run, type Commands } from '../../src/cli/run.js';
import { type Config, declaration, flagNames } from '../../src/config/options.js';
import { type CommandName, commandNames } from '../../src/config/options/commands.js';
import { exitStatus } from '../../src/operations/switchover/outcome.js';
import { PgcmError } from '../../src/domain/errors.js';
import { events } from '../../src/domain/events.js';
import { abortOnSignals, Interrupted, type InterruptSignal } from '../../src/util/tasks/interrupt.js';
import { temporaryFile } from '../support/config.js';

type AnyContext = CommandContext<CommandName> & { readonly config: Config };

interface Ran {
  readonly status: number;
  readonly stdout: string;
  readonly stderr: string;
  /** The commands that were started. */
  readonly started: readonly CommandName[];
}

interface Given {
  readonly env?: Record<string, string>;
  readonly terminal?: boolean;
  readonly signal?: AbortSignal;
  readonly command?: (context: AnyContext) => Promise<number>;
}

/** Runs pgcm with fake commands. Each fake command adds its name to `started`, and then calls `given.command`. */
async function pgcm(args: readonly string[], given: Given = {}): Promise<Ran> {
  const text = { stdout: '', stderr: '' };
  const output = (name: 'stdout' | 'stderr') => ({
    write: (more: string) => void (text[name] += more),
    isTerminal: given.terminal ?? false,
  });
  const started: CommandName[] = [];
  const fake = (name: CommandName) => () =>
    Promise.resolve({
      run: async (context: unknown) => {
        started.push(name);
        return (await given.command?.(context as AnyContext)) ?? 0;
      },
    });
  const commands = Object.fromEntries(commandNames.map((name) => [name, fake(name)])) as unknown as Commands;
  const streams = { stdout: output('stdout'), stderr: output('stderr') };
  const signal = given.signal ?? new AbortController().signal;
  const status = await run(args, given.env ?? {}, streams, signal, commands);
  return { status, ...text, started };
}

describe('help', () => {
  it('with --all names every command, on stdout', async () => {
    const { status, stdout, stderr } = await pgcm(['--help', '--all']);
    assert.deepEqual([status, stderr], [0, '']);
    for (const topic of topics) assert.match(stdout, new RegExp(`^  ${topic} +\\S`, 'm'));
    assert.match(stdout, /^ {2}switchover +another name for failover$/m);
    assert.equal((await pgcm(['help', '--all'])).stdout, stdout);
  });

  it('is printed on stderr with status 2 if no command is given', async () => {
    const { status, stdout, stderr } = await pgcm([]);
    assert.deepEqual([status, stdout], [2, '']);
    assert.equal(stderr, (await pgcm(['--help'])).stdout);
  });

  for (const topic of topics) {
    it(`pgcm help ${topic} --all shows its options with their defaults, and its exit statuses`, async () => {
      const { stdout } = await pgcm(['help', topic, '--all']);
      const own = flagNames.filter((name) =>
        (declaration(name).commands as readonly string[]).includes(topic),
      );
      const shown = [...stdout.matchAll(/^ {2}--([a-z\d-]+).*\(default: .+\)$/gm)].map(([, name]) => name);
      assert.deepEqual(shown.toSorted(), own.toSorted());
      for (const [exit] of statusesOf(topic)) assert.match(stdout, new RegExp(`^ {2}${exit}: `, 'm'));
      assert.deepEqual(
        stdout.split('\n').filter((line) => line.length > 80 && !line.startsWith('  --')),
        [],
      );
    });
  }

  it('pgcm failover --help explains every exit status', () => {
    const documented = statusesOf('failover').flatMap(([exit]) => exit.split(', ').map(Number));
    const had = [...Object.values(exitStatus), 2, 129, 130, 143].sort((a, b) => a - b);
    assert.deepEqual(
      [...documented].sort((a, b) => a - b),
      had,
    );
  });

  it('says that the option promote-timeout defaults to the value of pause-expiry', async () => {
    const { stdout } = await pgcm(['failover', '--help']);
    assert.match(stdout, /--promote-timeout DURATION {2}\(default: the value of pause-expiry\)/);
  });
});

describe('explain', () => {
  const env = { PGCM_CONFIG_FILE: '/no/such/config.toml' };

  it('gives meaning, risk and cure of every finding, although the configuration is missing', async () => {
    const { stdout: listed } = await pgcm(['explain'], { env });
    for (const kind of Object.keys(findingKinds)) {
      const { status, stdout, stderr } = await pgcm(['explain', kind], { env });
      assert.deepEqual([status, stderr], [0, '']);
      assert.match(stdout, new RegExp(`^${kind}\\n {2}Means +\\S[^]*\\n {2}Risk +\\S[^]*\\n {2}Do +\\S`));
      assert.equal(stdout.match(/^(?! {2}See ).{81,}$/gm), null);
      assert.ok(listed.split(/\s+/).includes(kind), kind);
    }
  });

  it('refuses an option that it would ignore', async () => {
    const { status, stdout } = await pgcm(['explain', 'slot', '--json']);
    assert.deepEqual([status, stdout], [2, '']);
  });

  it('says how a cluster manager differs', async () => {
    assert.match((await pgcm(['explain', 'maintenance'])).stdout, /With Patroni: .*`patronictl resume`/);
  });

  it('takes the name of an alert', async () => {
    assert.match(
      (await pgcm(['explain', 'PgcmCommitsBlocked'])).stdout,
      /^commits-wait\n[^]*\n\nread-only\n/,
    );
    const rules = readFileSync(packageFile('monitoring', 'alerts.yml'), 'utf8');
    for (const alert of Object.keys(alertKinds)) assert.ok(rules.includes(`alert: ${alert}\n`), alert);
    assert.match((await pgcm(['explain', 'PgcmFinding'])).stderr, /Run pgcm status/);
  });

  it('names the nearest findings for an unknown one, and still explains the others', async () => {
    const { status, stdout, stderr } = await pgcm([
      'explain',
      'disk-ful',
      'NO_QUORUM',
      'archive',
      'constructor',
    ]);
    assert.equal(status, 2);
    assert.match(stdout, /^no-quorum\n/);
    assert.match(stderr, /"disk-ful": no such finding, did you mean disk-full\b/);
    assert.match(stderr, /"archive": .* archive-slow or archive-failing\?/);
    assert.match(stderr, /"constructor": no such finding\. To list all/);
  });
});

describe('a command of patronictl that pgcm lacks', () => {
  it('runs nothing, and names a command that pgcm has', async () => {
    for (const [word, instead] of equivalents.commands) {
      const { status, stderr, started } = await pgcm([word, 'shop', '--force']);
      assert.deepEqual([status, started], [2, []]);
      assert.ok(stderr.includes(`patronictl ${word} is: ${instead}\n`), stderr);
      for (const [, name] of instead.matchAll(/pgcm ([a-z-]+)/g))
        assert.ok(
          topics.some((one) => one === name),
          name,
        );
    }
    assert.match((await pgcm(['reinit', '--help'])).stderr, /pgcm rebuild MEMBER/);
  });
});

describe('version', () => {
  it('is the same for the command `version` and the flag --version', async () => {
    const { status, stdout, stderr } = await pgcm(['version']);
    assert.equal(status, 0);
    assert.match(stdout, /^\d+\.\d+\.\d+\n$/);
    assert.equal((await pgcm(['--version'])).stdout, stdout);
    assert.match(stderr, /^build \S+\n$/);
  });
});

describe('show-config', () => {
  it('prints TOML on stdout, and the log on stderr', async () => {
    const file = temporaryFile('etcd-timeout = "9s"');
    const { status, stdout, stderr } = await pgcm([
      'show-config',
      '--config-file',
      file,
      '--lock-timeout=8s',
    ]);
    assert.equal(status, 0);
    const { 'etcd-timeout': etcd, 'lock-timeout': lock } = parse(stdout);
    assert.deepEqual([etcd, lock], ['9s', '8s']);
    assert.equal(stderr.trim().split('\n').length, 2);
    assert.equal((await pgcm(['config', 'show', '--config-file', file, '--lock-timeout=8s'])).stdout, stdout);
  });

  it('prints nothing on stderr if there is no warning', async () => {
    assert.equal((await pgcm(['show-config'])).stderr, '');
  });
});

describe('wrong input', () => {
  it('pgcm prints one line per mistake on stderr, and exits with status 2 without running the command', async () => {
    const file = temporaryFile('etcd-tiemout = "1s"');
    const { status, stdout, stderr, started } = await pgcm(
      ['proxy', '--nonsense', '--etcd-timeout', '5', '--config-file', file, 'surplus'],
      { env: { PGCM_LOG_FORMAT: 'xml' } },
    );
    assert.deepEqual([status, stdout, started], [2, '', []]);
    assert.deepEqual(stderr.split('\n'), [
      'pgcm: --nonsense: no such option',
      'pgcm: "surplus": unexpected argument',
      `pgcm: ${file}:1: etcd-tiemout: no such option, did you mean etcd-timeout?`,
      'pgcm: PGCM_LOG_FORMAT: "xml" is not one of auto, logfmt, json',
      'pgcm: --etcd-timeout: "5" is not a duration: the unit is missing, did you mean 5s?',
      '',
    ]);
  });

  it('an unknown command is reported together with all other mistakes', async () => {
    const { status, stderr } = await pgcm(['failver', '--etcd-timeout', '5']);
    assert.equal(status, 2);
    assert.equal(stderr.trim().split('\n').length, 2);
  });
});

describe('a command', () => {
  for (const name of commandNames) {
    it(`${name} gets the configuration, and its return value becomes the exit status`, async () => {
      let seen: AnyContext | undefined;
      const signal = new AbortController().signal;
      const { status, started } = await pgcm([name, '--log-format', 'json'], {
        env: {
          ...{ NOTIFY_SOCKET: '/run/notify', WATCHDOG_USEC: '1000', PATH: '/bin' },
          PGCM_API_INSECURE: 'true',
        },
        signal,
        command: (context) => {
          seen = context;
          return Promise.resolve(6);
        },
      });
      assert.deepEqual([status, started], [6, [name]]);
      assert.equal(seen?.config['log-format'], 'json');
      assert.deepEqual(seen.env, { NOTIFY_SOCKET: '/run/notify', WATCHDOG_USEC: '1000' });
      assert.equal(seen.signal, signal);
    });
  }

  it('logs to stderr: as logfmt on a terminal and as JSON elsewhere, unless --log-format is given', async () => {
    const firstLine = async (args: readonly string[], terminal: boolean): Promise<string> => {
      const command = ({ log }: AnyContext): Promise<number> => {
        log.info(events.serverListen, { port: 1 });
        return Promise.resolve(0);
      };
      return (await pgcm(['proxy', ...args], { terminal, command })).stderr;
    };
    assert.match(await firstLine([], true), /^ts=\S+ event=server\.listen port=1\n$/);
    assert.match(await firstLine([], false), /^\{.*"event":"server\.listen".*\}\n$/);
    assert.match(await firstLine(['--log-format', 'json'], true), /^\{/);
    assert.match(await firstLine(['--log-format', 'logfmt'], false), /^ts=/);
  });

  it('logs the path and hash of its configuration file, and all configuration warnings', async () => {
    const path = temporaryFile('log-format = "json"\nlock-timeout = "1s"\npgbouncer-password = "hunter2"');
    const { stderr } = await pgcm(['proxy', '--config-file', path], {
      terminal: true,
      env: { PGCM_PORT: 'tcp://10.0.0.1', PGCM_ETCD_PASSWORD: 'hunter3' },
    });
    const lines = stderr
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line) as Record<string, unknown>);
    assert.deepEqual(
      lines.map(({ event, path: file }) => [event, file]),
      [
        ['config_file.loading', path],
        ['config_file.loaded', path],
        ['config.warning', undefined],
        ['config.warning', undefined],
      ],
    );
    assert.match(String(lines[1]?.['hash']), /^[0-9a-f]{16}$/);
    assert.match(String(lines[2]?.['msg']), /^PGCM_PORT: /);
    assert.doesNotMatch(stderr, /hunter/);
  });
});

describe('an error thrown by a command', () => {
  const failing = (error: unknown): Promise<Ran> =>
    pgcm(['proxy'], {
      command: () => {
        throw error;
      },
    });

  it('is printed on one line with its causes, and pgcm exits with status 1', async () => {
    const cause = new Error('connection refused');
    const { status, stderr } = await failing(new PgcmError('unavailable', 'asking etcd', { cause }));
    assert.deepEqual([status, stderr], [1, 'pgcm: asking etcd: connection refused\n']);
  });

  it('sets the exit status: 2 for a usage error, 128 plus the signal number for an interrupt', async () => {
    assert.equal((await failing(new PgcmError('usage', 'x'))).status, 2);
    const { status, stderr } = await failing(new Interrupted('SIGTERM'));
    assert.deepEqual([status, stderr], [143, 'pgcm: interrupted by SIGTERM\n']);
  });

  it('is printed with a stack trace if the error comes from a bug in pgcm', async () => {
    const { status, stderr } = await failing(new TypeError('x is not a function'));
    assert.equal(status, 1);
    assert.match(stderr, /^pgcm: x is not a function\nTypeError: x is not a function\n {4}at /);
  });
});

describe('text with control characters', () => {
  /** On a terminal, this text would change the title, clear the screen, and reverse the direction of writing. */
  const hostile = '\u001b]0;x\u0007\u009b2J\u007f\u202ea\r\tb';
  const shown = '\\u001b]0;x\\u0007\\u009b2J\\u007f\\u202ea\\u000d\tb';

  it('has no effect on the terminal, whether a command prints this text, logs it, or throws it as an error', async () => {
    for (const format of ['logfmt', 'json']) {
      const { stdout, stderr } = await pgcm(['failover', '--log-format', format], {
        terminal: true,
        command: ({ stdout: out, stderr: err, log }) => {
          out.write(`${hostile}\n`);
          err.write(`${hostile}\n`);
          log.warn(events.configWarning, { hostile }, hostile);
          return Promise.reject(new Error(hostile));
        },
      });
      assert.equal(stdout, `${shown}\n`);
      assert.doesNotMatch(stdout + stderr, /(?![\n\t])\p{Cc}|[\u202a-\u202e\u2066-\u2069]/u);
    }
  });

  it('survives a round trip through the JSON output', async () => {
    const { stdout } = await pgcm(['status', '--json'], {
      command: ({ stdout: out }) => {
        out.write(`${JSON.stringify({ hostile })}\n`);
        return Promise.resolve(0);
      },
    });
    assert.deepEqual(JSON.parse(stdout), { hostile });
  });
});

describe('signals', () => {
  class Process {
    readonly handlers = new Map<InterruptSignal, () => void>();
    readonly exits: number[] = [];
    on(signal: InterruptSignal, handler: () => void): void {
      this.handlers.set(signal, handler);
    }
    exit(status: number): void {
      this.exits.push(status);
    }
  }

  it('the first signal aborts the command, and the second makes the process exit', () => {
    for (const [name, status] of [
      ['SIGINT', 130],
      ['SIGTERM', 143],
      ['SIGHUP', 129],
    ] as const) {
      const source = new Process();
      const signal = abortOnSignals(source);
      source.handlers.get('SIGINT')?.();
      assert.ok(signal.reason instanceof Interrupted);
      assert.equal(signal.reason.signalName, 'SIGINT');
      assert.deepEqual(source.exits, []);
      source.handlers.get(name)?.();
      assert.deepEqual(source.exits, [status]);
    }
  });

  it('adding many abort listeners does not trigger a memory leak warning', async () => {
    const warnings: string[] = [];
    const onWarning = ({ name }: Error): number => warnings.push(name);
    process.on('warning', onWarning);
    try {
      const signal = abortOnSignals({ on: () => undefined, exit: () => undefined });
      for (let question = 0; question < 50; question++) signal.addEventListener('abort', () => undefined);
      // Wait, because Node would emit the memory leak warning in a later turn of the event loop.
      await new Promise((resolve) => setImmediate(resolve));
    } finally {
      process.off('warning', onWarning);
    }
    assert.deepEqual(warnings, []);
  });
});
