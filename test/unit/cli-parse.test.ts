import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { parseCommandLine } from '../../src/cli/parse.js';

function parsed(line: string): { topic: string | undefined; flags: Record<string, readonly string[]> } {
  const invocation = parseCommandLine(line.split(' '));
  assert.ok(
    invocation.kind === 'command',
    `"${line}" must be read as a command, but was read as ${invocation.kind}`,
  );
  assert.deepEqual(invocation.problems, []);
  return { topic: invocation.topic, flags: Object.fromEntries(invocation.flags) };
}

function problems(...args: readonly string[]): readonly string[] {
  const invocation = parseCommandLine(args);
  assert.ok(
    invocation.kind === 'command',
    `"${args.join(' ')}" must be read as a command, but was read as ${invocation.kind}`,
  );
  return invocation.problems;
}

describe('the command line', () => {
  it('takes options before and after the command', () => {
    const expected = { topic: 'failover', flags: { 'config-file': ['X'], 'etcd-timeout': ['5s'] } };
    assert.deepEqual(parsed('--config-file X failover --etcd-timeout 5s'), expected);
    assert.deepEqual(parsed('failover --config-file=X --etcd-timeout=5s'), expected);
    assert.deepEqual(parsed('--config-file X --etcd-timeout 5s failover'), expected);
  });

  it('reads switchover as failover', () => {
    assert.deepEqual(parsed('--force switchover --to pg02'), parsed('--force failover --to pg02'));
    assert.deepEqual(parseCommandLine(['switchover', '--help']), { kind: 'help', topic: 'failover' });
    assert.match(problems('swichover').join(), /did you mean switchover/);
    assert.deepEqual(problems('--xyzzy', 'switchover'), ['--xyzzy: no such option']);
  });

  it('keeps every value of an option that is given several times', () => {
    assert.deepEqual(parsed('proxy --pgbouncer-port 1 --pgbouncer-port=2').flags, {
      'pgbouncer-port': ['1', '2'],
    });
  });

  it('accepts boolean flags with and without a value', () => {
    const endless = (line: string): unknown => parsed(line).flags['allow-endless-pause'];
    assert.deepEqual(endless('--allow-endless-pause failover'), ['true']);
    assert.deepEqual(endless('failover --allow-endless-pause=false'), ['false']);
  });

  it('accepts unusual values', () => {
    assert.deepEqual(parsed('proxy --etcd-namespace=').flags, { 'etcd-namespace': [''] });
    assert.deepEqual(parsed('proxy --etcd-namespace=--x=y').flags, { 'etcd-namespace': ['--x=y'] });
    assert.deepEqual(parsed('proxy --pgbouncer-port -1').flags, { 'pgbouncer-port': ['-1'] });
    assert.deepEqual(parsed('proxy --etcd-user failover').topic, 'proxy');
  });

  it('accepts "config show" as an alias for show-config', () => {
    assert.equal(parsed('config show').topic, 'show-config');
    assert.equal(parsed('--etcd-timeout 1s config --lock-timeout 1s show').topic, 'show-config');
    assert.equal(parsed('config list').topic, 'config');
    assert.deepEqual(problems('config', 'show', 'x'), ['"x": unexpected argument']);
    assert.match(problems('switchover', 'pg03').join(), /"pg03": unexpected argument.* --to MEMBER/);
  });

  it('accepts all usual ways to ask for help and for the version', () => {
    for (const line of ['--help', '-h', 'help', 'help --etcd-timeout 1s']) {
      assert.deepEqual(
        parseCommandLine(line.split(' ')),
        { kind: 'help', topic: undefined },
        `"${line}" must print the general help`,
      );
    }
    for (const line of [
      'proxy --help',
      '--help proxy',
      'help proxy',
      'proxy -h',
      '--nonsense proxy --help',
    ]) {
      assert.deepEqual(
        parseCommandLine(line.split(' ')),
        { kind: 'help', topic: 'proxy' },
        `"${line}" must print the help of proxy`,
      );
    }
    assert.deepEqual(parseCommandLine(['help', 'config', 'show']), { kind: 'help', topic: 'show-config' });
    for (const line of ['--version', 'version', 'version --etcd-timeout 1s']) {
      assert.deepEqual(
        parseCommandLine(line.split(' ')),
        { kind: 'version' },
        `"${line}" must print the version`,
      );
    }
    assert.deepEqual(problems('help', 'prxy'), ['"prxy": no such command, did you mean proxy?']);
  });

  it('reports all mistakes at once', () => {
    assert.deepEqual(
      problems(
        'failver',
        '--lock-timout',
        '5s',
        '--nonsense=1',
        '--pause-timeout',
        '--etcd-timeout',
        '5s',
        '--',
      ),
      [
        '"failver": no such command, did you mean failover?',
        '--lock-timout: no such option, did you mean --lock-timeout?',
        '--nonsense: no such option',
        '--pause-timeout: the value is missing',
      ],
    );
    assert.deepEqual(problems('proxy', '--etcd-timeout'), ['--etcd-timeout: the value is missing']);
    assert.deepEqual(problems('proxy', 'x', '--', '--y'), [
      '"x": unexpected argument',
      '"--y": unexpected argument',
    ]);
    assert.match(
      problems('frobnicate')[0] ?? '',
      /^"frobnicate": no such command; the commands are init, join, token, /,
    );
    assert.match(problems('--etcd-timeout', '5s')[0] ?? '', /^the command is missing; the commands are /);
    assert.deepEqual(problems(), []);
  });

  it('reports a long option with a single dash as one mistake, instead of splitting it into short options', () => {
    assert.deepEqual(problems('proxy', '-lock-timeout', '5s'), [
      '-lock-timeout: no such option, did you mean --lock-timeout?',
    ]);
    assert.deepEqual(problems('proxy', '-hx'), ['-h: no such option']);
  });

  it('does not mistake the value of an unknown option for the command', () => {
    assert.deepEqual(problems('--nonsense', '5s', 'proxy'), ['--nonsense: no such option']);
    assert.deepEqual(problems('--nonsense', 'proxy'), ['--nonsense: no such option']);
  });

  it('never prints an argument that could be a password', () => {
    const all = [
      ...problems('proxy', '--pgbouncer-pasword=hunter2'),
      ...problems('proxy', '--pgbouncer-pasword', 'hunter2'),
      ...problems('proxy', '-phunter2'),
      ...problems('proxy', '--pgbouncer-password', 'forgotten', 'hunter2'),
    ];
    assert.equal(all.length, 4);
    assert.doesNotMatch(all.join('\n'), /hunter/);
  });

  it('never shows the second word of an unquoted password', () => {
    for (const args of [
      ['--etcd-password', 'my', 'hunter2', 'failover'],
      ['--etcd-pasword', 'my', 'hunter2', 'failover'],
      ['--password', 'my', 'hunter2', 'failover'],
      ['--etcd-password', 'my', 'hunter2', '--help'],
      ['help', '--etcd-password', 'my', 'hunter2'],
      ['--etcd-password', 'my', 'config', 'hunter2'],
      ['failover', '--password', 'my', 'hunter2'],
    ]) {
      const all = problems(...args);
      assert.ok(all.length > 0, `"${args.join(' ')}" must be refused`);
      assert.doesNotMatch(all.join('\n'), /hunter/);
    }
    assert.match(problems('--etcd-password', 'my', 'prxy')[0] ?? '', /^unknown command \(not shown, /);
    assert.deepEqual(problems('prxy', '--etcd-password', 'x'), [
      '"prxy": no such command, did you mean proxy?',
    ]);
  });
});

describe('a positional argument', () => {
  it('"adopt pg02" means "adopt --node pg02", and a second argument is refused', () => {
    const parsed = parseCommandLine(['adopt', 'pg02', '--dry-run']);
    assert.ok(parsed.kind === 'command');
    assert.deepEqual([parsed.topic, parsed.problems], ['adopt', []]);
    assert.deepEqual(parsed.flags.get('node'), ['pg02']);
    const twice = parseCommandLine(['adopt', 'pg02', 'pg03']);
    assert.ok(twice.kind === 'command');
    assert.match(twice.problems.join(), /"pg03": unexpected argument/);
  });
});
