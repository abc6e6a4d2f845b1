/** Reads which findings the catalogue has, and which of them a test cures. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { parseSync, type ESTree } from 'rolldown/utils';
import type { Problem } from '../../src/domain/problems/problem.js';
import { packageFile } from '../../src/util/files/package-root.js';
import { commandsIn } from './advice.js';

const filesIn = (folder: string): readonly string[] =>
  readdirSync(packageFile(folder), { recursive: true, encoding: 'utf8' }).map((file) => `${folder}/${file}`);

const textOf = (file: string): string => readFileSync(packageFile(file), 'utf8');

type Section = ((code: string, about: string, values: unknown) => Problem) & { codes: readonly string[] };

/** Passes for any value of a finding. Each of its fields is `field`, or else again such a value. */
function anything(field: (name: string) => unknown): unknown {
  const any: unknown = new Proxy(() => undefined, {
    apply: () => any,
    get(_, name) {
      if (name === Symbol.toPrimitive) return () => '1';
      if (name === Symbol.iterator) return () => [any].values();
      return field(String(name)) ?? any;
    },
  });
  return any;
}

const SAMPLES = [
  anything(() => undefined),
  anything((name) => (/^(is|has|may)[A-Z]/.test(name) ? false : undefined)),
];

/** The commands that the advice has for made-up values. Other values can bring more. */
function sampleCommands(section: Section, code: string): readonly string[] {
  return SAMPLES.flatMap((values) => {
    try {
      const { text, wayOut } = section(code, 'pg01', values);
      return commandsIn(`${text}. ${wayOut}`).map(({ command }) => command);
    } catch {
      // It needs a real value, such as the key of a table.
      return [];
    }
  });
}

/** The code of each finding in any file of src/, with its sample commands. */
export async function allFindings(): Promise<ReadonlyMap<string, readonly string[]>> {
  const all = new Map<string, readonly string[]>();
  for (const file of filesIn('src').filter((name) => name.endsWith('.ts'))) {
    const text = textOf(file);
    if (!/import \{[^}]*\bfindings\b[^}]*\} from '[^']*\/catalogue\.js'/.test(text)) continue;
    const module = (await import(packageFile('dist', file.replace(/ts$/, 'js')))) as Record<string, Section>;
    for (const [line, name = ''] of text.matchAll(/^(?:export const (\w+) = )?.*\bfindings\(/gm)) {
      const section = module[name] ?? assert.fail(`${file} must export this section: ${line}`);
      for (const code of section.codes) all.set(code, sampleCommands(section, code));
    }
  }
  return all;
}

type Call = ESTree.CallExpression;

/** The calls that these statements make for certain, also those in a `describe`. */
function callsIn(statements: readonly ESTree.Node[], source: string): readonly (Call & { name: string })[] {
  return statements.flatMap((statement) => {
    if (statement.type !== 'ExpressionStatement' || statement.expression.type !== 'CallExpression') return [];
    const call = statement.expression;
    const [name, last] = [source.slice(call.callee.start, call.callee.end), call.arguments.at(-1)];
    return name === 'describe' &&
      last?.type === 'ArrowFunctionExpression' &&
      last.body.type === 'BlockStatement'
      ? callsIn(last.body.body, source)
      : { ...call, name };
  });
}

const TESTS = ['it', 'journey.step', 'journey.closingStep'];

/** Some files have helpers of their own. There a test must get a finding, pass its words to one that runs them, and wait until it has gone. */
function spelledOut(body: string): readonly string[] {
  const parts = body
    .replace(/\/\/ .*|\/\* [^]*?\*\/|\/\*\*[^]*?\*\//g, '')
    .split(/(?<=;)(?=[^;]*\b(?:shown|found)\(')/);
  return parts.flatMap((part, at) => {
    const code = /\b(?:shown|found)\('([\w-]+)'/.exec(part)?.[1] ?? '';
    const run = /\b(?:shell|follow|ask|run)\([^;]*\b(?:next|text|wayOut|way_out)\b/.exec(part);
    const rest = parts.slice(at).join('').slice(run?.index);
    const isGone = new RegExp(`gone\\([^)]*'${code}'|assertFound\\(await found\\('${code}'\\)\\)`).test(rest);
    return run !== null && isGone ? code : [];
  });
}

/** The codes that the tests of this source cure. A comment, a skipped test and a call outside a test do not count. */
export function curedIn(source: string): readonly string[] {
  const isImported = /^import \{[^}]*\bcures\b[^}]*\} from '\.\.\/support\/advice\.js'/m.test(source);
  return callsIn(parseSync('test.ts', source).program.body, source).flatMap(({ name, arguments: args }) => {
    const [, body, options] = args;
    if (!TESTS.includes(name) || body === undefined || options !== undefined) return [];
    const text = source.slice(body.start, body.end);
    if (body.type !== 'CallExpression') return spelledOut(text);
    const [codes] = isImported && text.startsWith('cures(') ? body.arguments : [];
    return (codes?.type === 'ArrayExpression' ? codes.elements : [codes]).flatMap((one) =>
      one?.type === 'Literal' ? String(one.value) : [],
    );
  });
}

/** The codes that a test with real programs cures. */
export const curedFindings = (): ReadonlySet<string> =>
  new Set(
    [...filesIn('test/contract'), ...filesIn('test/acceptance')]
      .filter((file) => file.endsWith('.test.ts'))
      .map(textOf)
      .filter((source) => /\b(cures|shown|found)\(/.test(source))
      .flatMap(curedIn),
  );
