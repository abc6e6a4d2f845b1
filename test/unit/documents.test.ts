import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { describe, it } from 'node:test';
import { packageFile } from '../../src/util/package-root.js';

const root = packageFile('.');
const documents = [
  ...['README.md', 'SECURITY.md', 'CHANGELOG.md', 'docker/README.md'],
  ...(readdirSync(packageFile('docs'), { recursive: true }) as string[]).map((name) => join('docs', name)),
].filter((name) => name.endsWith('.md'));

const textOf = (name: string): string => readFileSync(join(root, name), 'utf8');

/** The anchors that GitHub creates for the headings of a document. */
function anchorsOf(name: string): readonly string[] {
  const text = textOf(name).replace(/^```[^]*?^```/gm, '');
  return [...text.matchAll(/^#+ (.*)$/gm)].map(([, heading = '']) =>
    heading
      .toLowerCase()
      .replace(/[^\p{L}\p{N}_ -]/gu, '')
      .replaceAll(' ', '-'),
  );
}

/** A document's links to files and headings in this repository. Each path is relative to the root of the repository. */
function linksOf(name: string): readonly { readonly file: string; readonly anchor: string }[] {
  const targets = [...textOf(name).matchAll(/\]\(([^)\s]+)\)/g)].map(([, target = '']) => target);
  return targets
    .filter((target) => !/^[a-z]+:/.test(target))
    .map((target) => {
      const [path = '', anchor = ''] = target.split('#');
      return { file: path === '' ? name : relative(root, join(root, dirname(name), path)), anchor };
    });
}

describe('the documentation', () => {
  it('has no dead links', () => {
    const dead = documents.flatMap((name) =>
      linksOf(name)
        .filter(({ file, anchor }) => {
          if (!existsSync(join(root, file))) return true;
          return anchor !== '' && !anchorsOf(file).includes(anchor);
        })
        .map(({ file, anchor }) => `${name}: ${file}#${anchor}`),
    );
    assert.deepEqual(dead, []);
  });

  it('has every document in its index', () => {
    const linked = new Set(linksOf('docs/README.md').map(({ file }) => file));
    const missing = documents.filter((name) => name.startsWith('docs/') && name !== 'docs/README.md');
    assert.deepEqual(
      missing.filter((name) => !linked.has(name)),
      [],
    );
  });

  it('begins with a README of at most 150 lines', () => {
    assert.ok(textOf('README.md').split('\n').length <= 151);
  });
});
