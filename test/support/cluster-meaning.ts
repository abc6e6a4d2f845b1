import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after } from 'node:test';
import { XMLParser } from 'fast-xml-parser';
import { packageFile } from '../../src/util/files/package-root.js';

export type Pairs = Readonly<Record<string, string>>;

/**
 * A parsed Pacemaker configuration. Tests use it to check that pgcm generates equivalent scripts for Pacemaker's two
 * command-line tools, crm and pcs.
 */
export interface Meaning {
  readonly resource: string;
  readonly properties: Pairs;
  readonly parameters: Pairs;
  readonly meta: Pairs;
  readonly clone: Pairs;
  /** The settings of each operation. The keys have the form `NAME INTERVAL [ROLE]`. */
  readonly operations: Readonly<Record<string, Pairs>>;
}

export function meaningOf(tool: 'crm' | 'pcs', text: string): Meaning {
  return tool === 'crm' ? crmMeaning(text) : pcsMeaning(text);
}

function crmMeaning(text: string): Meaning {
  const statements = text
    .replaceAll(/^#.*\n/gm, '')
    .replaceAll('\\\n', ' ')
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => (line.match(/(?:[^\s"]+|"[^"]*")+/g) ?? []).map((word) => word.replaceAll('"', '')));
  const [property = [], primitive = [], clone = []] = statements;
  assert.deepEqual(
    [statements.length, property[0], primitive[0], primitive[2], clone[0]],
    [3, 'property', 'primitive', 'ocf:pgcm:postgresql', 'clone'],
  );
  assert.equal(clone[2], primitive[1]);
  const parts = sections(primitive.slice(3));
  return {
    resource: `${clone[1] ?? ''} of ${primitive[1] ?? ''}`,
    properties: pairs(property.slice(2)),
    parameters: pairs(parts.find(([name]) => name === 'params')?.[1] ?? []),
    meta: pairs(parts.find(([name]) => name === 'meta')?.[1] ?? []),
    clone: pairs(clone.slice(4)),
    operations: operationsOf(parts),
  };
}

function pcsMeaning(text: string): Meaning {
  const calls = pcsCalls(text).map((words) => words.filter((word) => word !== '--force').slice(2));
  /** Finds all calls that begin with the words in `start`, and returns their remaining arguments. */
  const after = (...start: readonly string[]): readonly string[] =>
    calls
      .filter((words) => start.every((word, index) => words[index] === word))
      .flatMap((words) => words.slice(start.length));
  const [primitive = '', kind, ...rest] = after('resource', 'create');
  const [cloned, clone = ''] = after('resource', 'promotable');
  assert.deepEqual([kind, cloned], ['ocf:pgcm:postgresql', primitive]);
  const parts = sections(['params', ...rest]);
  return {
    resource: `${clone} of ${primitive}`,
    properties: pairs(after('property', 'set')),
    parameters: pairs(parts.find(([name]) => name === 'params')?.[1] ?? []),
    meta: pairs(parts.find(([name]) => name === 'meta')?.[1] ?? []),
    // The command "pcs resource promotable" implies promotable=true.
    clone: { ...pairs(after('resource', 'meta', clone)), promotable: 'true' },
    operations: operationsOf(parts),
  };
}

/** Runs the script with a fake `pcs`, and returns the arguments of each call of `pcs`. */
export function pcsCalls(script: string): readonly (readonly string[])[] {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-pcs-'));
  after(() => {
    rmSync(folder, { recursive: true });
  });
  // The fake writes the arguments to a file, because the script may print other text to the standard output.
  const fake = `pcs() { printf '%s\\n' "$@" . >>"$CALLS"; [ "$2" != cib ] || : >"$3"; }\n`;
  const calls = join(folder, 'calls');
  execFileSync('sh', ['-c', `${fake}${script}`], { env: { ...process.env, CALLS: calls, TMPDIR: folder } });
  const words = readFileSync(calls, 'utf8').split('\n');
  const found: string[][] = [[]];
  for (const word of words.slice(0, -1)) {
    if (word === '.') found.push([]);
    else found.at(-1)?.push(word);
  }
  return found.slice(0, -1);
}

const keywords = ['params', 'op', 'meta'];

function sections(words: readonly string[]): readonly (readonly [name: string, words: readonly string[]])[] {
  const found: [string, string[]][] = [];
  for (const word of words) {
    if (keywords.includes(word)) found.push([word, []]);
    else found.at(-1)?.[1].push(word);
  }
  return found;
}

function pairs(words: readonly string[]): Pairs {
  return Object.fromEntries(
    words.map((word) => {
      const at = word.indexOf('=');
      assert.ok(at > 0, `'${word}' must have the form NAME=VALUE`);
      return [word.slice(0, at), word.slice(at + 1)] as const;
    }),
  );
}

function operationsOf(parts: readonly (readonly [string, readonly string[]])[]): Meaning['operations'] {
  const operations = parts.filter(([name]) => name === 'op').map(([, words]) => words);
  return Object.fromEntries(operations.map(([name = '', ...words]) => operation(name, pairs(words))));
}

function operation(name: string, { interval, role, ...rest }: Pairs): readonly [string, Pairs] {
  return [[name, interval, ...(role === undefined ? [] : [role])].join(' '), rest];
}

/**
 * Removes the timeouts before a comparison. The playground deliberately uses longer timeouts than pgcm generates, to
 * allow for busy machines.
 */
export function withoutTimeouts(operations: Meaning['operations']): Meaning['operations'] {
  return Object.fromEntries(
    Object.entries(operations).map(([key, { timeout, ...rest }]) => [key, timeout === undefined ? {} : rest]),
  );
}

export function pick(from: Pairs, names: readonly string[]): Pairs {
  return Object.fromEntries(names.map((name) => [name, from[name] ?? '']));
}

interface Node {
  readonly [name: string]: unknown;
}

function parseXml(xml: string): Node {
  const parser = new XMLParser({
    ignoreAttributes: false,
    attributeNamePrefix: '',
    isArray: (name) => ['nvpair', 'op', 'primitive', 'parameter', 'action'].includes(name),
  });
  return parser.parse(xml) as Node;
}

function at(node: unknown, ...path: readonly (string | number)[]): unknown {
  return path.reduce<unknown>((found, name) => (found as Record<string | number, unknown>)[name], node);
}

function nvpairs(node: unknown): Pairs {
  const found = at(node, 'nvpair') as readonly { readonly name: string; readonly value: string }[];
  return Object.fromEntries(found.map(({ name, value }) => [name, value]));
}

/** The playground's Pacemaker configuration, as docker/node/cib-pgcm.sh creates it on Debian 12. */
export function playgroundMeaning(members: string, fencing: 'playground' | 'none'): Meaning {
  const parts = ['common', 'postgresql', 'cib', 'cib-pgcm'].map((name) => `. ./${name}.sh`);
  const xml = execFileSync('sh', ['-euc', [...parts, 'cluster_description'].join('\n')], {
    encoding: 'utf8',
    cwd: packageFile('docker', 'node'),
    env: {
      ...process.env,
      docker: packageFile('docker'),
      PGCM_RELEASE: 'bookworm',
      CLUSTER_MEMBERS: members,
      NODE_AGENT: 'pgcm',
      NODE_FENCING: fencing,
      POWER_SOCKET: '/run/power',
    },
  });
  const configuration = at(parseXml(xml), 'cib', 'configuration');
  const clone = at(configuration, 'resources', 'clone');
  const primitive = at(clone, 'primitive', 0);
  const properties = nvpairs(at(configuration, 'crm_config', 'cluster_property_set'));
  const defaults = nvpairs(at(configuration, 'rsc_defaults', 'meta_attributes'));
  const operations = at(primitive, 'operations', 'op') as readonly Pairs[];
  return {
    resource: `${String(at(clone, 'id'))} of ${String(at(primitive, 'id'))}`,
    // Compare only these properties. The other properties depend on the playground's hosts (fencing, number of CPU
    // cores).
    properties: pick(properties, ['no-quorum-policy', 'start-failure-is-fatal', 'transition-delay']),
    parameters: nvpairs(at(primitive, 'instance_attributes')),
    meta: nvpairs(at(primitive, 'meta_attributes')),
    // A clone inherits the resource defaults (rsc_defaults). The clone's meta attributes override these defaults.
    clone: { ...defaults, ...nvpairs(at(clone, 'meta_attributes')) },
    operations: Object.fromEntries(
      operations.map(({ id, name = '', ...rest }) => operation(id === undefined ? '' : name, rest)),
    ),
  };
}

function metaData(): Node {
  return parseXml(execFileSync(packageFile('agent', 'postgresql'), ['meta-data'], { encoding: 'utf8' }));
}

export function agentDefaults(): Pairs {
  const parameters = at(metaData(), 'resource-agent', 'parameters', 'parameter') as readonly Node[];
  return Object.fromEntries(
    parameters.map((parameter) => [
      String(at(parameter, 'name')),
      String(at(parameter, 'content', 'default')),
    ]),
  );
}

/**
 * The timeouts recommended in the agent's meta-data. The result uses the role name Promoted instead of the old
 * name Master.
 */
export function agentTimeouts(): Pairs {
  const actions = at(metaData(), 'resource-agent', 'actions', 'action') as readonly Pairs[];
  return Object.fromEntries(
    actions
      .filter(({ name = '' }) => !['validate-all', 'meta-data'].includes(name))
      .map(({ name = '', interval = '0s', role, timeout = '' }) => [
        [name, interval, ...(role === 'Master' ? ['Promoted'] : [])].join(' '),
        timeout,
      ]),
  );
}
