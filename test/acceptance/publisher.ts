import { join } from 'node:path';
import { spawnSync, type SpawnSyncReturns } from 'node:child_process';
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { packageEnvironment } from '../../playground/host-node.js';
import { repository } from '../../playground/paths.js';

/** Someone who builds apt repositories, with a temporary keyring. */
export class Publisher {
  readonly #home = mkdtempSync(join(tmpdir(), 'pgcm-keys-'));

  constructor(...keys: readonly string[]) {
    for (const key of keys) this.gpg('--quick-generate-key', key, 'ed25519', 'sign', 'never');
  }

  gpg(...args: readonly string[]): string {
    const { status, stdout, stderr, error } = this.#run('gpg', ['--batch', '--passphrase=', ...args]);
    assert.equal(status, 0, error ?? stderr);
    return stdout;
  }

  /** Runs `npm run package`. */
  attempt(...args: readonly string[]): SpawnSyncReturns<string> {
    return this.#run(process.execPath, [join(repository, 'scripts/run.mjs'), 'package', ...args]);
  }

  publish(folder: string, key: string, ...debs: readonly string[]): void {
    const { status, stderr } = this.attempt('--repository', folder, '--key', key, ...debs);
    assert.equal(status, 0, stderr);
  }

  end(): void {
    this.#run('gpgconf', ['--kill', 'gpg-agent']);
    rmSync(this.#home, { recursive: true, force: true });
  }

  #run(program: string, args: readonly string[]): SpawnSyncReturns<string> {
    const env = { ...packageEnvironment(), GNUPGHOME: this.#home };
    return spawnSync(program, args, { env, encoding: 'utf8', timeout: 15 * 60_000 });
  }
}
