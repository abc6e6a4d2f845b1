import assert from 'node:assert/strict';
import { hostname } from 'node:os';
import { test } from 'node:test';
import { changeBy } from '../../src/cli/changes.js';
import { parseCommandLine } from '../../src/cli/parse.js';
import { loadConfig } from '../../src/config/load.js';
import { commandNames } from '../../src/config/options/commands.js';
import { requester, REQUESTER_VARIABLE } from '../../src/util/requester.js';

async function entryFor(line: string): Promise<string | undefined> {
  const call = parseCommandLine(line.split(' '));
  assert.equal(call.kind, 'command');
  const { topic, flags, problems, words = [] } = call;
  const command = commandNames.find((name) => name === topic) ?? assert.fail(line);
  const { config } = await loadConfig({
    command,
    flags,
    problems,
    env: {},
    signal: new AbortController().signal,
  });
  return changeBy(command, { config, words, flags: new Set(flags.keys()) });
}

test('a command that changes the cluster without an operation gets an entry in the history', async () => {
  for (const line of [
    'maintenance on',
    'maintenance off',
    'cancel 1a2b',
    'notify off',
    'remove pg03',
    'vip 10.0.0.9',
    'vip --remove',
  ])
    assert.equal(await entryFor(line), line);
});

test('the entry has no URL and no role', async () => {
  assert.equal(await entryFor('notify setup https://chat.example.com/SECRET'), 'notify setup');
  assert.equal(await entryFor('roles app1 payroll'), 'roles app1');
});

test('a look, a dry run and an operation get no such entry', async () => {
  const lines = [
    'maintenance',
    'maintenance on --dry-run',
    'maintenance on pg02',
    'notify',
    'notify test',
    'vip',
    'roles app1',
  ];
  for (const line of [
    ...lines,
    'certificates',
    'certificates names db.example.com --dry-run',
    'listen',
    'status',
  ])
    assert.equal(await entryFor(line), undefined, line);
});

test('the requester is the user behind sudo, or the one for whom an operation runs the command', (t) => {
  const before = { ...process.env };
  t.after(() => {
    for (const name of ['SUDO_USER', REQUESTER_VARIABLE]) Reflect.deleteProperty(process.env, name);
    Object.assign(process.env, before);
  });
  process.env['SUDO_USER'] = 'carol';
  assert.equal(requester(), `carol@${hostname()}`);
  process.env[REQUESTER_VARIABLE] = 'alice@pg02';
  assert.equal(requester(), 'alice@pg02');
});

test('pgcm psql keeps its own first options, and passes the rest on', () => {
  const passed = (...args: readonly string[]): unknown => {
    const call = parseCommandLine(args);
    return call.kind === 'command' ? [...call.problems, ...(call.words ?? [])] : call.kind;
  };
  assert.deepEqual(passed('psql', '-Atc', 'select 1', '--version', '-h'), [
    '-Atc',
    'select 1',
    '--version',
    '-h',
  ]);
  assert.deepEqual(passed('psql', '--config-file', 'x', 'shop', '--', '--csv'), ['shop', '--csv']);
  assert.deepEqual(passed('--config-file', 'x', 'psql', '--', '--help'), ['--help']);
  assert.deepEqual(passed('psql', '--help'), 'help');
  assert.deepEqual(passed('help', 'psql'), 'help');
});
