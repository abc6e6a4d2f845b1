import assert from 'node:assert/strict';
import { execSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  AZURE_KEY,
  azuriteArguments,
  azuriteProgram,
  certificateCommand,
  containerCommand,
} from '../../playground/azurite.js';
import { eventually } from '../support/eventually.js';
import { freePort, ServerProcess } from './server-process.js';

export interface Azurite {
  /** Its output has one line for each request. */
  readonly server: ServerProcess;
  readonly access: Readonly<
    Record<'storage-endpoint' | 'storage-credentials-file' | 'storage-ca-file', string>
  >;
}

/** The test file must export `needsAzurite`. */
export async function localAzurite(folder: string): Promise<Azurite> {
  const port = await freePort();
  const [endpoint, key] = [`localhost:${port}`, join(folder, 'azure.key')];
  execSync(certificateCommand('localhost'), { cwd: folder });
  writeFileSync(key, AZURE_KEY);
  const server = new ServerProcess(
    'env',
    azuriteArguments([process.execPath, azuriteProgram], folder, '127.0.0.1', port),
  );
  await eventually(() => !server.running || server.output.includes('successfully listens'), {
    limit: 60_000,
  });
  assert.ok(server.running, server.output);
  execSync(containerCommand(endpoint), { cwd: folder });
  return {
    server,
    access: {
      'storage-endpoint': endpoint,
      'storage-credentials-file': key,
      'storage-ca-file': join(folder, 'storage.crt'),
    },
  };
}
