/** Reads the manual, so that tests can run the commands that it shows. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { anchorOf } from '../../scripts/manual/links.js';
import { packageFile } from '../../src/util/files/package-root.js';

/** @param page a path in the repository, such as `docs/install.md` */
export const textOf = (page: string): string => readFileSync(packageFile(page), 'utf8');

const fenced = /^ *```.*\n([^]*?)^ *```$/gm;
/** After an empty line, four spaces begin a code block. The text of a list item has at most three. */
const indented = /(?<=\n\n)(?: {4,}.*\n\n?)+/g;
const codeBlock = new RegExp(`${fenced.source}|${indented.source}`, 'gm');

/** The code blocks of a text, without their indentation. */
export function blocksIn(text: string): readonly string[] {
  return [...text.matchAll(codeBlock)].map(([whole, inFence = whole]) => {
    const [indentation = ''] = /^ */.exec(inFence) ?? [];
    return inFence.replace(new RegExp(`^${indentation}`, 'gm'), '').trimEnd();
  });
}

/** The code between backticks, outside of code blocks. */
export function spansIn(text: string): readonly string[] {
  const spans = text.replace(codeBlock, '').matchAll(/`([^`]+)`/g);
  return [...spans].map(([, span = '']) => span.replace(/\s+/g, ' '));
}

export function headingsIn(text: string): readonly string[] {
  return [...text.replace(fenced, '').matchAll(/^#+ (.*)$/gm)].map(([, heading = '']) => heading);
}

/** What a link may name: the headings, and each `<a id>` that keeps the anchor of a former heading. */
export function anchorsIn(text: string): readonly string[] {
  return [...headingsIn(text).map(anchorOf), ...(text.match(/(?<=^<a id=")[^"]+/gm) ?? [])];
}

/** The text under a heading, up to the next heading. */
export function sectionOf(page: string, heading: string): string {
  const text = textOf(page);
  const headings = headingsIn(text);
  assert.ok(headings.includes(heading), `${page} has no section "${heading}"`);
  const start = text.indexOf(`# ${heading}\n`);
  const end = text.indexOf(`# ${headings[headings.indexOf(heading) + 1] ?? '\0'}\n`, start + 1);
  return text.slice(start, end < 0 ? undefined : end);
}

/** The lines of a code block, without prompts and comments. A backslash continues a line. */
export function linesOf(block: string): readonly string[] {
  return block
    .replace(/\\\n */g, '')
    .split('\n')
    .map((line) => line.replace(/^\w*\$ /, '').replace(/(^| +)# .*$/, ''))
    .filter((line) => line !== '');
}

/** A block that is marked as text shows what a command prints. */
const sampleOutput = /^ *```text\n[^]*?^ *```$/gm;

/**
 * The commands in the code blocks of a section.
 * @param values what the reader has to fill in, such as `{ NODE: 'pg02' }`
 */
export function commandsOf(
  page: string,
  heading: string,
  values: Readonly<Record<string, string>> = {},
): readonly string[] {
  const commands = blocksIn(sectionOf(page, heading).replace(sampleOutput, '')).flatMap(linesOf);
  assert.notEqual(commands.length, 0, `the section "${heading}" of ${page} has no commands`);
  return commands.map((command) =>
    command.replace(/\w+/g, (word) => (Object.hasOwn(values, word) ? (values[word] ?? word) : word)),
  );
}

/** The one command that a section shows between backticks, and that matches the pattern. */
export function inlineCommandOf(page: string, heading: string, pattern: RegExp): string {
  const [command, ...others] = new Set(
    spansIn(sectionOf(page, heading)).filter((span) => pattern.test(span)),
  );
  assert.ok(
    command !== undefined && others.length === 0,
    `"${heading}" of ${page} must have one command like ${pattern}`,
  );
  return command;
}
