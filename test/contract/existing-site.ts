/** A PostgreSQL of a site, for the tests of the takeover and of the way back. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, type TestContext } from 'node:test';
import {
  newAuthority,
  newKey,
  publicKeyOf,
  sign,
  type Authority,
} from '../../src/setup/certificates/certificates.js';
import { keepCopies, openExisting } from '../../src/setup/init/existing.js';
import { sql } from '../../src/setup/programs/postgres.js';
import { System } from '../../src/setup/system.js';
import { findExisting, type Existing } from '../../src/setup/takeover/inspect.js';
import { giveToServer } from './pgbouncer-server.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { serverFolder } from './server-process.js';

export const { signal } = new AbortController();
export const host = { name: 'pg01', address: '127.0.0.1' };

/** A host without systemd, whose folder /etc/pgcm has only these files. */
export class TestSystem extends System {
  constructor(private readonly files: Readonly<Record<string, string>> = {}) {
    super(signal);
  }

  override read(path: string): Promise<string | undefined> {
    return /^\/(etc|var\/lib)\/pgcm\//.test(path) ? Promise.resolve(this.files[path]) : super.read(path);
  }

  override isActive(): Promise<boolean> {
    return Promise.resolve(false);
  }
}

export const system = new TestSystem();
export const folder = serverFolder('existing');
export let authority: Authority;
/** The settings for a certificate of the site, which `authority` has signed. */
export let tls: Readonly<Record<string, string>>;

before(async () => {
  authority = await newAuthority(signal);
  const key = newKey();
  const cert = await sign(
    authority,
    publicKeyOf(key),
    { commonName: 'db', addresses: [host.address] },
    signal,
  );
  for (const [name, text] of Object.entries({ cert, key })) {
    writeFileSync(join(folder.path, name), text);
    giveToServer(join(folder.path, name), 0o600);
  }
  tls = { ssl: 'on', ssl_cert_file: join(folder.path, 'cert'), ssl_key_file: join(folder.path, 'key') };
});
after(() => folder.remove());

export interface Site extends PostgresServer {
  run(statements: string): Promise<string>;
  file(name: string): string;
}

export async function start(t: TestContext, settings: Readonly<Record<string, string>> = {}): Promise<Site> {
  const server = await startPostgres({ settings });
  t.after(() => server.stop());
  const run = (statements: string): Promise<string> =>
    sql(system, { port: server.port, socketDir: server.folder }, statements);
  return { ...server, run, file: (name) => join(server.data, name) };
}

export async function takeOver(site: Site): Promise<Existing> {
  const existing = await findExisting(system, site.data);
  await keepCopies(system, existing);
  await openExisting(system, existing, signal);
  return existing;
}
