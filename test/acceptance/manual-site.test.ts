import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { before, describe, it } from 'node:test';
import { promisify } from 'node:util';
import { repository } from '../../playground/paths.js';

export const needsPackages = 'test/contract/monitoring.txt';

const site = join(repository, 'dist/manual');
const htmlOf = (page: string): string => readFileSync(join(site, page), 'utf8');

async function node(...args: readonly string[]): Promise<void> {
  await promisify(execFile)(process.execPath, args, { cwd: repository, timeout: 900_000 });
}

function pagesIn(folder: string, ending: string): readonly string[] {
  return (readdirSync(folder, { recursive: true }) as string[]).filter((name) => name.endsWith(ending));
}

function isDead(page: string, target: string): boolean {
  const [path = '', anchor] = target.split('#');
  const file = path === '' ? page : join(dirname(page), path);
  if (path.startsWith('/') || file.startsWith('..') || !existsSync(join(site, file))) return true;
  return anchor !== undefined && !htmlOf(file).includes(` id="${anchor}"`);
}

describe('npm run manual', () => {
  before(() => node('scripts/run.mjs', 'manual'));

  it('makes the README the front page, and links from it to each page', () => {
    const front = htmlOf('index.html');
    assert.match(front, /<pre><code[^<]*npm run demo/);
    for (const page of pagesIn(join(repository, 'docs'), '.md'))
      assert.ok(front.includes(`"docs/${page.replace('README', 'index').replace(/md$/, 'html')}"`), page);
  });

  it('leaves no link or anchor dead, and embeds nothing from another host', () => {
    const links = pagesIn(site, '.html').flatMap((page) =>
      [...htmlOf(page).matchAll(/<(\w+) [^>]*?\b(?:href|src)="(?!data:)([^"]*)"/g)]
        .filter(([, tag, target = '']) => tag !== 'a' || !/^[a-z]+:/.test(target))
        .map(([, , target = '']) => ({ page, target })),
    );
    assert.ok(links.length > 1_000);
    assert.ok(isDead('index.html', 'docs/start.html#no-such-heading'));
    assert.deepEqual(
      links.filter(({ page, target }) => isDead(page, target)),
      [],
    );
  });

  it('gives a site whose search finds a page, below a path prefix, on a wide and a narrow screen', () =>
    node(
      'dist/playground/main.js',
      'layer',
      'exec',
      '--',
      'node',
      'dist/test/acceptance/manual-reader-main.js',
    ));
});
