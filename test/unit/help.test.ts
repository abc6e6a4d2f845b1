import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { manual } from '../../scripts/package/manual.js';
import { actionsOf } from '../../src/cli/actions.js';
import { parseCommandLine } from '../../src/cli/parse.js';
import { topics } from '../../src/cli/commands.js';
import { help } from '../../src/cli/help.js';
import { commandGroups, usages } from '../../src/cli/usage.js';
import { declaration } from '../../src/config/options.js';

describe('pgcm --help', () => {
  it('has each command in exactly one group', () => {
    assert.deepEqual(commandGroups.flatMap((group) => group.topics).toSorted(), topics.toSorted());
    assert.match(help(undefined), /\n\nOperate it:\n {2}failover .*\n {2}switchover /);
  });

  it('shows only the daily commands, and says how to see the rest', () => {
    assert.ok((help(undefined).match(/^ {2}\S/gm) ?? []).length <= 17);
    assert.match(help(undefined), /pgcm help --all/);
  });

  it('begins with the command that a new user needs first', () => {
    assert.equal(/^ {2}(\S+)/m.exec(help(undefined))?.[1], 'init');
  });

  it('gives the daemons their own group', () => {
    assert.match(help(undefined, { all: true }), /daemons:\n {2}supervise .*\n {2}proxy .*\n\n/);
  });

  it('fits the width of a terminal', () => {
    for (const all of [false, true]) assert.deepEqual(help(undefined, { all }).match(/^.{81,}$/gm), null);
  });
});

describe('the help of an action', () => {
  const shown = (line: string): string => {
    const invocation = parseCommandLine(line.split(' '));
    return invocation.kind === 'help' ? help(invocation.topic, invocation) : assert.fail(line);
  };
  const flagsIn = (text: string): readonly string[] =>
    text.match(/(?<=^ {2}--)[a-z\d-]+(?=.*\(default: )/gm) ?? [];

  it('has only its own options, and one line for those of etcd', () => {
    const text = shown('backup list --help');
    assert.match(text, /^Usage: pgcm backup list /);
    assert.deepEqual(flagsIn(text), ['json', 'config-file', 'log-format', 'cluster', 'cluster-manager']);
    assert.match(text, /etcd and TLS, run: pgcm help backup --all$/m);
    assert.match(shown('help backup list --all'), /^ {2}--etcd-tls-ca /m);
    assert.match(shown('config set work_mem=1MB --help'), /^Usage: pgcm config set /);
    assert.equal(shown('backup constructor --help'), help('backup'));
  });

  for (const topic of topics.filter((one) => actionsOf(one).size > 0)) {
    it(`${topic}: the actions together show exactly the options of the command`, () => {
      const texts = [...actionsOf(topic).keys()].map((action) => shown(`help ${topic} ${action} --all`));
      assert.deepEqual(new Set(texts.flatMap(flagsIn)), new Set(flagsIn(help(topic, { all: true }))));
      assert.equal(texts.join('').match(/^(?! {2}--).{81,}$/gm), null);
    });
  }
});

describe('the help of a command', () => {
  for (const topic of topics) {
    it(`${topic}: begins with an example and its own few options`, () => {
      const { examples, options } = usages[topic];
      const [first = '', others = ''] = help(topic).split('\nExit status:\n');
      assert.match(first, new RegExp(`^Examples?:\\n {2}.*pgcm ${topic}\\b`, 'm'));
      for (const example of examples) assert.ok(first.includes(example));
      assert.ok(options.length <= 7);
      assert.deepEqual(first.match(/(?<=^ {2}--)[a-z\d-]+(?=.*\(default: )/gm) ?? [], options);
      for (const name of options) {
        assert.ok(
          declaration(name).commands.some((command) => command === topic),
          name,
        );
        const { explain, explainFor } = declaration(name);
        const text = explainFor === undefined ? explain : explainFor[topic];
        assert.ok(text !== undefined && first.replace(/\s+/g, ' ').includes(text), name);
        assert.doesNotMatch(others, new RegExp(`^ {2}--${name} `, 'm'));
      }
    });
  }

  it('describes only its own meaning of a shared option', () => {
    assert.match(help('failover'), /^ {2}--to NODE /m);
    assert.match(help('upgrade'), /^ {2}--to VERSION /m);
    assert.doesNotMatch(help('token'), /joins as/i);
    assert.doesNotMatch(help('certificates'), /virtual address/);
    assert.doesNotMatch(help('reload'), /pgcm failover|init, join/);
  });

  it('says what --force does in this command', () => {
    const { commands, explainFor } = declaration('force');
    for (const command of commands) {
      const text = explainFor?.[command] ?? assert.fail(command);
      assert.ok(help(command).replace(/\s+/g, ' ').includes(`--force (default: false) ${text}`), command);
    }
  });

  it('gives the first value of a stored setting as its default', () => {
    assert.match(help('backup'), /--backup-every SPAN {2}\(default: as last set, at first 1d\)/);
  });

  it('has its examples in the manual page, too', () => {
    assert.match(manual('1'), /^\.EX\npgcm failover \\-\\-dry\\-run\n/m);
  });
});
