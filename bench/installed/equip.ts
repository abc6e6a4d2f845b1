/** What the benchmarks need on installed hosts. Only the application host gets anything. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { build } from 'rolldown';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { repository } from '../../playground/paths.js';

export const clientHost = 'app1';

const PROGRAMS = '/opt/pgcm/dist/bench/inside';
const TLS = '/opt/pgcm/tls';

export const ETCD_LOGIN = [`--cacert=${TLS}/ca.crt`, `--cert=${TLS}/host.crt`, `--key=${TLS}/host.key`];

/** @returns the password of the role app */
export async function equip(hosts: Hosts): Promise<string> {
  const prepare = `set -e; mkdir -p ${PROGRAMS} ${TLS}; echo '{"type": "module"}' >/opt/pgcm/package.json
    ln -sf /usr/lib/pgcm/bin/node /usr/local/bin/node; command -v etcdctl || apt-get install --yes etcd-client`;
  await hosts.check(clientHost, prepare, { timeoutMs: 300_000 });
  for (const name of ['load-main', 'prober-main', 'handover-main', 'crowd-main'])
    await copyProgram(hosts, name, clientHost, `${PROGRAMS}/${name}.js`);
  // Some benchmarks give the role app further databases.
  await hosts.check('pg01', `pgcm config set hba='hostssl all app all scram-sha-256'`, {
    timeoutMs: 300_000,
  });
  // Only the certificate of a database host may watch every key, and move etcd's leader.
  for (const file of ['ca.crt', 'host.crt', 'host.key']) {
    const input = await hosts.check('pg01', `cat /etc/pgcm/tls/${file}`);
    await hosts.check(clientHost, `cat >${TLS}/${file}`, { input });
  }
  return (
    await hosts.check(clientHost, "grep -v '^#' /etc/pgcm/app.pgpass | head -n 1 | cut -d : -f 5")
  ).trim();
}

/**
 * The hosts have no npm packages, so they get a program and its libraries in one file.
 * @param name a name in bench/inside/, or a path in the repository, without its extension
 */
export async function copyProgram(hosts: Hosts, name: string, host: string, path: string): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-bench-'));
  try {
    const file = join(folder, 'program.mjs');
    const input = join(repository, name.includes('/') ? 'dist' : 'dist/bench/inside', `${name}.js`);
    await build({ input, platform: 'node', logLevel: 'warn', output: { file, codeSplitting: false } });
    await hosts.copy(file, host, path);
  } finally {
    rmSync(folder, { recursive: true });
  }
}
