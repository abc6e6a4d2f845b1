import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { it } from 'node:test';
import { packageFile } from '../../src/util/files/package-root.js';

interface Locked {
  readonly dev?: boolean;
  readonly resolved?: string;
  readonly dependencies?: Readonly<Record<string, string>>;
}

const json = <T>(name: string): T => JSON.parse(readFileSync(packageFile(name), 'utf8')) as T;

const bundled = json<readonly string[]>('dist/libraries.json');
const { packages } = json<{ packages: Readonly<Record<string, Locked>> }>('package-lock.json');

it('a production audit sees each library in the bundle', () => {
  assert.ok(bundled.includes('node_modules/pg'));
  assert.deepEqual(
    bundled.filter((folder) => packages[folder] === undefined || packages[folder].dev === true),
    [],
  );
});

it('each of the dependencies is in the bundle', () => {
  const names = Object.keys(json<Locked>('package.json').dependencies ?? {});
  assert.deepEqual(names, Object.keys(packages['']?.dependencies ?? {}));
  assert.deepEqual(
    names.filter((name) => !bundled.includes(`node_modules/${name}`)),
    [],
  );
});

it('the lock file names no registry', () => {
  assert.deepEqual(
    Object.keys(packages).filter((folder) => packages[folder]?.resolved !== undefined),
    [],
  );
});
