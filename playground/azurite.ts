// Azurite, Microsoft's emulator of Azure Storage.
import { execFile } from 'node:child_process';
import { createHmac } from 'node:crypto';
import { copyFileSync, existsSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { messageOf, PlaygroundError } from './errors.js';
import type { Hosts } from './hosts/hosts.js';
import { cacheRoot, makePrivate, repository } from './paths.js';

const VERSION = '3.37.0';

export const AZURE_KEY = Buffer.from('The key of the storage account in a playground?>').toString('base64');
export const AZURE_CONTAINER = 'azure://playground/backups';

/** In the checkout, because the contract tests see nothing else. */
export const azuriteProgram = join(repository, 'dist/azurite.cjs');

/** The first call downloads Azurite, and caches it as one file instead of 350 MB of packages. */
export async function provideAzurite(): Promise<void> {
  const cached = join(cacheRoot(process.env), 'azurite', `${VERSION}.cjs`);
  if (!existsSync(cached)) await download(cached);
  const unfinished = `${azuriteProgram}.${process.pid}`;
  copyFileSync(cached, unfinished);
  renameSync(unfinished, azuriteProgram);
}

async function download(file: string): Promise<void> {
  makePrivate(dirname(file));
  const work = mkdtempSync(`${file}-`);
  try {
    const options = ['--prefix', work, '--ignore-scripts', '--no-audit', '--no-fund', '--prefer-offline'];
    await promisify(execFile)('npm', ['install', ...options, `azurite@${VERSION}`], { timeout: 10 * 60_000 });
    const { build } = await import('rolldown');
    const [input, outfile] = [
      join(work, 'node_modules/azurite/dist/src/blob/main.js'),
      join(work, 'azurite.cjs'),
    ];
    // Azurite needs these only for telemetry, and for metadata in PostgreSQL.
    const nothing = join(work, 'nothing.cjs');
    writeFileSync(nothing, '');
    const resolve = { alias: { applicationinsights: nothing, 'pg-hstore': nothing } };
    const output = { file: outfile, format: 'cjs', codeSplitting: false, keepNames: true } as const;
    await build({ input, cwd: work, platform: 'node', resolve, output, logLevel: 'silent' });
    renameSync(outfile, file);
  } catch (error) {
    throw new PlaygroundError(`Azurite could not be installed from npm: ${messageOf(error)}`, 1, {
      cause: error,
    });
  } finally {
    rmSync(work, { recursive: true });
  }
}

/** A shell command that writes storage.crt and storage.key. */
export const certificateCommand = (host: string): string =>
  `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=${host} ` +
  `-addext subjectAltName=DNS:${host} -keyout storage.key -out storage.crt 2>/dev/null`;

/** The arguments of `env`. @param folder has the certificate, and gets the data */
export function azuriteArguments(
  program: readonly string[],
  folder: string,
  address: string,
  port: number,
): readonly string[] {
  return [
    ...[`--chdir=${folder}`, `AZURITE_ACCOUNTS=playground:${AZURE_KEY}`, ...program],
    ...['--disableTelemetry', '--disableProductStyleUrl', '--blobHost', address, '--blobPort', String(port)],
    ...['--cert', 'storage.crt', '--key', 'storage.key'],
  ];
}

/** A shell command that creates AZURE_CONTAINER. */
export function containerCommand(endpoint: string): string {
  const headers = { 'x-ms-date': new Date().toUTCString(), 'x-ms-version': '2021-06-08' };
  const lines = Object.entries(headers).map((header) => header.join(':'));
  const signed = [`PUT${'\n'.repeat(11)}`, ...lines, '/playground/playground/backups', 'restype:container'];
  const signature = createHmac('sha256', Buffer.from(AZURE_KEY, 'base64'))
    .update(signed.join('\n'))
    .digest('base64');
  const authorization = `SharedKey playground:${signature}`;
  const request = JSON.stringify([
    `https://${endpoint}/playground/backups?restype=container`,
    { method: 'PUT', headers: { ...headers, authorization } },
  ]);
  return `NODE_EXTRA_CA_CERTS=storage.crt node -e 'fetch(...${request}).then(({ status }) => assert.equal(status, 201))'`;
}

/**
 * Runs Azurite on port 10000 of an installed host, as the unit `azurite`.
 * @param client gets /root/azure.crt, and the connection string in /root/azure.key
 */
export async function startAzurite(hosts: Hosts, host: string, client: string): Promise<void> {
  const [folder, address] = ['/root/azurite', (await hosts.addresses()).get(host) ?? host];
  await provideAzurite();
  await hosts.copy(azuriteProgram, host, `${folder}.cjs`);
  const args = azuriteArguments(['$(command -v node)', `${folder}.cjs`], folder, address, 10_000);
  const certificate = await hosts.check(
    host,
    `PATH=/usr/lib/pgcm/bin:$PATH && mkdir ${folder} && cd ${folder} && ${certificateCommand(host)} &&
     systemd-run --unit azurite env ${args.join(' ')} &&
     until journalctl --unit azurite | grep --quiet 'successfully listens'; do sleep 1; done &&
     ${containerCommand(`${host}:10000`)} && cat storage.crt`,
    { timeoutMs: 120_000 },
  );
  const connection = `AccountName=playground;AccountKey=${AZURE_KEY};BlobEndpoint=https://${host}:10000/playground;\n`;
  await hosts.check(client, 'cat >/root/azure.crt', { input: certificate });
  await hosts.check(client, 'cat >/root/azure.key', { input: connection });
}
