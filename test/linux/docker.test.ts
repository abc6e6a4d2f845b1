import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { packageFile } from '../../src/util/files/package-root.js';

describe('the build context that docker/build-image makes', () => {
  const scratch = mkdtempSync(join(tmpdir(), 'pgcm-docker-'));
  const context = join(scratch, 'context');
  const env = { PATH: [scratch, dirname(process.execPath), process.env['PATH']].join(delimiter) };
  const run = (program: string, ...args: readonly string[]): string =>
    execFileSync(program, args, { env, cwd: '/', encoding: 'utf8' });
  const read = (path: string): string => readFileSync(join(context, path), 'utf8');
  let dockerArguments: string;

  before(() => {
    mkdirSync(context);
    // This stand-in prints its arguments, and unpacks the context.
    writeFileSync(join(scratch, 'docker'), '#!/bin/sh\necho "$@"\ntar -xC "$(dirname "$0")/context"\n', {
      mode: 0o755,
    });
    dockerArguments = run(packageFile('docker', 'build-image'), 'own-base');
  });
  after(() => rmSync(scratch, { recursive: true }));

  function assertExist(paths: readonly string[]): void {
    assert.notEqual(paths.length, 0);
    assert.deepEqual(
      paths.filter((path) => !existsSync(join(context, path))),
      [],
    );
  }

  it('becomes the image that compose.yaml names, on the chosen base', () => {
    const [, image = ''] = /^ +image: (\S+)/m.exec(read('docker/compose.yaml')) ?? [];
    assert.equal(dockerArguments, `build --build-arg BASE=own-base -t ${image} -f docker/Dockerfile -\n`);
  });

  it('has each file that the Dockerfile copies', () => {
    const copies = [...read('docker/Dockerfile').matchAll(/^COPY (.+) \S+$/gm)];
    assertExist(copies.flatMap(([, sources = '']) => sources.split(' ')));
  });

  it('has each file that the scripts of a node name', () => {
    const texts = readdirSync(join(context, 'docker'), { recursive: true, encoding: 'utf8' })
      .map((name) => join('docker', name))
      .filter((path) => !path.endsWith('.pyc') && statSync(join(context, path)).isFile())
      .map((path) => read(path).replaceAll('$docker/', '/opt/pgcm/docker/'));
    assertExist(texts.flatMap((text) => text.match(/(?<=\/opt\/pgcm\/)[\w./-]*\w/g) ?? []));
  });

  it('has a pgcm that runs without the checkout', () => {
    assert.match(run(join(context, 'dist/pgcm/main.js'), 'show-config'), /etcd-endpoints/);
  });

  it('has a resource agent that runs', () => {
    assert.match(run(join(context, 'agent/postgresql'), 'meta-data'), /<resource-agent /);
  });
});
