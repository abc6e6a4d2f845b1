import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { it } from 'node:test';
import { packageFile } from '../../src/util/files/package-root.js';

interface Locked {
  readonly dev?: boolean;
  readonly resolved?: string;
  readonly dependencies?: Readonly<Record<string, string>>;
}

const json = (name: string): unknown => JSON.parse(readFileSync(packageFile(name), 'utf8'));

const bundled = json('dist/libraries.json') as readonly string[];
const { packages } = json('package-lock.json') as { packages: Readonly<Record<string, Locked>> };

it('a production audit sees each library in the bundle', () => {
  assert.ok(bundled.includes('node_modules/pg'));
  assert.deepEqual(
    bundled.filter((folder) => packages[folder] === undefined || packages[folder].dev === true),
    [],
  );
});

it('each of the dependencies is in the bundle', () => {
  const names = Object.keys((json('package.json') as Locked).dependencies ?? {});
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
