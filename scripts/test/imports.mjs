// Enforces the import rules between the folders of src/. Type-only imports count, too.
import { readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { filesBelow, inRepository, repository } from '../lib/checkout.mjs';

/**
 * What each folder of src/ may import, besides itself. domain/ defines interfaces, and imports nothing. The adapters
 * (cluster, etcd, postgres, pgbouncer, grpc) implement these interfaces, and the programs (member, proxy, switchover) use
 * them. cli/ is not listed: it wires everything together, so it may import any folder.
 */
const layers = {
  domain: [],
  util: ['domain'],
  telemetry: ['domain', 'util'],
  config: ['domain', 'util', 'cluster/registry.js'],
  templates: ['domain', 'util'],
  cluster: ['domain', 'util', 'member/member.js', 'member/control', 'member/observing'],
  etcd: ['domain', 'util'],
  postgres: ['domain', 'util'],
  pgbouncer: ['domain', 'util', 'templates'],
  grpc: ['domain', 'util'],
  checks: ['domain', 'util'],
  switchover: ['domain', 'util', 'checks'],
  member: [
    'domain',
    'util',
    'backup',
    'upgrade',
    'operations',
    'pgbouncer/pausing',
    'postgres/server',
    'postgres/sync',
  ],
  operations: ['domain', 'util'],
  backup: ['domain', 'util', 'postgres'],
  upgrade: ['domain', 'util', 'postgres'],
  proxy: ['domain', 'util', 'pgbouncer/pausing', 'templates'],
  web: ['domain', 'util', 'checks', 'switchover/report.js', 'telemetry/http-server.js'],
  vip: ['domain', 'util', 'config', 'etcd', 'setup'],
  recovery: ['domain', 'util', 'config', 'etcd', 'setup', 'postgres', 'backup'],
  upkeep: ['domain', 'util', 'etcd', 'setup'],
  setup: ['domain', 'util', 'config', 'etcd', 'pgbouncer', 'postgres/server', 'cluster/registry.js'],
};

const importedNames = /\b(?:from|import) ?\(?'([^']+)'/g;

let found = 0;
for (const path of filesBelow(inRepository('src'))) {
  const file = relative(repository, path);
  const [, folder] = file.split('/');
  const imports = [...readFileSync(path, 'utf8').matchAll(importedNames)].map(([, name]) => name);
  for (const name of imports) {
    const problem = problemWith(folder, name.startsWith('.') ? join(dirname(file), name) : name);
    if (problem === undefined) continue;
    found += 1;
    process.stdout.write(`${file} imports ${name}, but ${problem}\n`);
  }
}
process.exitCode = found === 0 ? 0 : 1;

function problemWith(folder, imported) {
  if (/^(playground|bench|demo|test|scripts)\//.test(imported))
    return 'src/ must not import from other folders of the repository.';
  const mayImport = layers[folder];
  if (mayImport === undefined) return undefined;
  const isPackage = !imported.startsWith('src/');
  if (isPackage && folder !== 'domain') return undefined;
  if ([folder, ...mayImport].some((allowed) => `${imported}/`.startsWith(`src/${allowed}/`)))
    return undefined;
  return `src/${folder}/ may import only: ${mayImport.join(', ') || 'nothing'}.`;
}
