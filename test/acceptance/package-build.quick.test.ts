import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { pathToFileURL } from 'node:url';
import { packageFile } from '../../src/util/files/package-root.js';

interface Node {
  readonly version: string;
  readonly builtAt?: Date;
}

/** The types of the scripts in scripts/package, which are plain JavaScript. */
interface Scripts {
  readonly chooseNode: (request: { readonly architecture: string; readonly isLocal: boolean }) => {
    readonly description: string;
    readonly addTo: (target: string) => { readonly depends: readonly string[] };
  };
  readonly packageVersion: (
    release: string,
    date: Date,
    node: Node,
    buildId: string,
    etcd?: string,
  ) => string;
  readonly supportWarning: (version: string, now: Date) => string | undefined;
  readonly dateOfCheckout: (checkout: string) => Date;
}

const load = async (name: string): Promise<Scripts> =>
  (await import(pathToFileURL(packageFile('scripts/package', name)).href)) as Scripts;
const { chooseNode, supportWarning } = await load('node.mjs');
const { packageVersion, dateOfCheckout } = await load('version.mjs');

const scratch = mkdtempSync(join(tmpdir(), 'pgcm-package-'));
after(() => rmSync(scratch, { recursive: true }));

describe('the Node.js of this machine in the package', () => {
  const [own, foreign] = process.arch === 'arm64' ? ['arm64', 'amd64'] : ['amd64', 'arm64'];

  it('is named, works in its new place, and declares what it needs', () => {
    const node = chooseNode({ architecture: own, isLocal: true });
    assert.ok(node.description.includes(process.execPath), node.description);
    const target = join(scratch, 'home');
    const { depends } = node.addTo(target);
    assert.match(depends.join(', '), /^libc6 \(>= 2\.\d+\)/);
    const version = execFileSync(join(target, 'bin/node'), ['--print', 'process.version'], { env: {} });
    assert.equal(version.toString().trim(), process.version);
  });

  it('is refused for another architecture', () => {
    assert.throws(
      () => chooseNode({ architecture: foreign, isLocal: true }),
      new RegExp(`Build the package on a Debian machine with ${foreign}`),
    );
  });
});

it('the build warns from the day after the security support of its Node.js has ended', () => {
  const ends = { 26: '2029-04-30', 27: '2030-04-30' };
  for (const [major, end] of Object.entries(ends)) {
    assert.equal(supportWarning(`${major}.1.0`, new Date(`${end}T23:59Z`)), undefined);
    assert.match(supportWarning(`${major}.1.0`, new Date(`${end}T24:00Z`)) ?? '', /no security support/);
  }
});

describe('the version of the package', () => {
  it('sorts after its release and after earlier commits, Node.js and libraries, but before the next release', () => {
    const commit = new Date('2026-10-01T00:00:00Z');
    const [may, june] = [new Date('2026-05-01'), new Date('2026-06-01')];
    const rising = [
      '0.1.0',
      '0.1.0+20260930235958.ffffffffffff',
      packageVersion('0.1.0', new Date('2026-09-30T23:59:59Z'), { version: '26.0.0' }, 'ffffffffffff'),
      packageVersion('0.1.0', commit, { version: '24.9.0', builtAt: june }, 'ffffffffffff'),
      packageVersion('0.1.0', commit, { version: '24.10.0', builtAt: may }, 'eeeeeeeeeeee'),
      packageVersion('0.1.0', commit, { version: '24.10.0', builtAt: june }, '000000000000'),
      packageVersion('0.1.0', commit, { version: '24.10.0', builtAt: june }, 'ffffffffffff', '3.5.30-2'),
      packageVersion('0.1.0', commit, { version: '24.10.0', builtAt: june }, 'ffffffffffff', '3.5.37-0'),
      packageVersion('0.1.0', commit, { version: '24.10.0', builtAt: june }, '000000000000', '3.5.37-1'),
      '0.1.1',
    ];
    for (const [index, higher] of rising.slice(1).entries()) {
      const words = [rising[index] ?? '', 'lt', higher];
      assert.equal(spawnSync('dpkg', ['--compare-versions', ...words]).status, 0, words.join(' '));
    }
  });

  it('has the current time if there is no git history', () => {
    const checkout = join(scratch, 'unpacked');
    mkdirSync(checkout);
    writeFileSync(join(checkout, 'package.json'), '{}');
    const before = Math.floor(Date.now() / 1_000) * 1_000;
    assert.ok(dateOfCheckout(checkout).getTime() >= before);
  });
});
