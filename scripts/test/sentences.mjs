// Checks that no code outside the adapters matches on a sentence. Decisions use codes and values, so that any text can
// be reworded. An adapter turns the words of another program into such a code.
// Usage: sentences.mjs [FILE OR DIRECTORY]...
import { readFileSync } from 'node:fs';
import { relative, resolve } from 'node:path';
import { parseSync, Visitor } from 'rolldown/utils';
import { filesBelow, inRepository, repository } from '../lib/checkout.mjs';

/** A cluster manager's directory is the adapter of that program, and util/ of the operating system and of OpenSSL. */
const ADAPTERS = /^src\/(adapters|managers\/(pacemaker|patroni)|util)\//;

const TWO_WORDS = /(?<![\\\w])[A-Za-z][a-z]+:? [a-z]{2}/;
const SEARCHES = /^(includes|startsWith|endsWith|indexOf|lastIndexOf|match|matchAll|search)$/;
const EDITS = /^(split|replace|replaceAll)$/;
const HOLDS_SENTENCE =
  /^(message|wayOut|doing|why|error|problem|reason|refusal|describeError|describeFinding)$/;

const nameOf = (node) =>
  node?.type === 'CallExpression' ? nameOf(node.callee) : (node?.property?.name ?? node?.name ?? '');

const textOf = (node) =>
  node?.type === 'TemplateLiteral' ? node.quasis.map(({ value }) => value.raw).join('#') : node?.value;

const isSentence = (node) => typeof textOf(node) === 'string' && TWO_WORDS.test(textOf(node));

function isMatch({ callee, arguments: [first] }) {
  if (callee.type !== 'MemberExpression') return false;
  const method = nameOf(callee);
  if (method === 'test' || method === 'exec') return HOLDS_SENTENCE.test(nameOf(first));
  if (SEARCHES.test(method)) return isSentence(first) || HOLDS_SENTENCE.test(nameOf(callee.object));
  return EDITS.test(method) && isSentence(first);
}

function linesWithMatches(file, source) {
  const lines = new Set();
  const noteIf = (isFound) => (node) => {
    if (isFound(node)) lines.add(source.slice(0, node.start).split('\n').length);
  };
  new Visitor({
    Literal: noteIf(({ regex }) => regex !== undefined && TWO_WORDS.test(regex.pattern)),
    NewExpression: noteIf(({ callee, arguments: [first] }) => callee.name === 'RegExp' && isSentence(first)),
    CallExpression: noteIf(isMatch),
    BinaryExpression: noteIf(
      ({ operator, left, right }) => /^[=!]==$/.test(operator) && [left, right].some(isSentence),
    ),
    SwitchCase: noteIf(({ test }) => isSentence(test)),
  }).visit(parseSync(file, source).program);
  return [...lines];
}

const paths = process.argv.length > 2 ? process.argv.slice(2) : [inRepository('src')];
const files = paths.flatMap((path) => (/\.tsx?$/.test(path) ? resolve(path) : filesBelow(resolve(path))));
for (const path of files) {
  const file = relative(repository, path);
  if (!/\.tsx?$/.test(file) || ADAPTERS.test(file)) continue;
  const source = readFileSync(path, 'utf8');
  for (const line of linesWithMatches(file, source)) {
    process.exitCode = 1;
    const found = source.split('\n')[line - 1].trim();
    process.stdout.write(`${file}:${line}: use a code, or move this match to an adapter: ${found}\n`);
  }
}
