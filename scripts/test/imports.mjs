// Enforces the structure of src/: which folder imports which, no circles of files, no crowded folder, and no two
// exported types with one name. Type-only imports count, too.
import { readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { filesBelow, inRepository, repository } from '../lib/checkout.mjs';

/**
 * What each folder of src/ may import, besides itself, domain/ and util/. The last matching name counts. domain/
 * defines interfaces, and imports nothing. The adapters and managers implement these interfaces, and the member, the
 * proxy and the operations use them. cli/ is not listed: it may import any folder.
 */
const layers = {
  domain: [],
  util: [],
  config: ['managers/registry.js'],
  'adapters/etcd': [],
  'adapters/grpc': [],
  'adapters/pgbackrest': ['adapters/postgres'],
  'adapters/pgbouncer': ['adapters/templates'],
  'adapters/postgres': [],
  'adapters/relay': [],
  'adapters/telemetry': [],
  'adapters/templates': [],
  managers: ['member'],
  checks: [],
  relay: [],
  member: ['operations', 'adapters/pgbouncer/pausing', 'adapters/postgres'],
  proxy: ['adapters/pgbouncer/pausing', 'adapters/templates'],
  operations: [],
  'operations/switchover': ['checks'],
  'operations/backup': ['operations/restore', 'adapters/pgbackrest', 'adapters/postgres'],
  'operations/restore': ['operations/backup', 'adapters/pgbackrest', 'adapters/postgres'],
  'operations/follower': [
    'operations/backup',
    'operations/restore',
    'adapters/pgbackrest',
    'adapters/postgres',
  ],
  'operations/import': ['adapters/postgres'],
  'operations/get-back': [
    'operations/backup',
    'operations/restore',
    'operations/import/confinement',
    'adapters/pgbackrest',
    'adapters/postgres',
  ],
  'operations/upgrade': ['operations/backup', 'adapters/pgbackrest', 'adapters/postgres'],
  'operations/recovery': ['operations/restore', 'setup', 'config', 'adapters/etcd', 'adapters/postgres'],
  'operations/upkeep': ['setup', 'adapters/etcd'],
  setup: ['config', 'managers/registry.js', 'adapters/etcd', 'adapters/pgbouncer', 'adapters/postgres'],
  web: ['checks', 'operations/switchover/report.js', 'adapters/telemetry/http-server.js'],
  notify: ['web/conceal.js'],
  daemons: [
    ...[
      'member',
      'proxy',
      'operations',
      'checks',
      'managers',
      'adapters',
      'setup',
      'web',
      'notify',
      'config',
    ],
    // A daemon is a command, and runs a switchover as a child command.
    ...['cli/context.js', 'cli/switchover/switchover-child.js', 'cli/switchover/pause-child.js'],
  ],
};

const importedNames = /\b(?:from|import)[ (]'([^']+)'/g;

const exportedTypes = /^export (?:interface|type|(?:abstract )?class) (\w+)/gm;
const MOST_FILES = 23;
const PERMITS = 'src/domain/permits/';

const problems = [];
const importsOf = new Map();
const declarers = new Map();
const counts = new Map();
for (const path of filesBelow(inRepository('src'))) {
  const [file, text] = [relative(repository, path), readFileSync(path, 'utf8')];
  const folder = Object.keys(layers).findLast((name) => file.startsWith(`src/${name}/`));
  const imports = [...text.matchAll(importedNames)].map(([, name]) =>
    name.startsWith('.') ? join(dirname(file), name) : name,
  );
  importsOf.set(file.replace(/\.tsx?$/, '.js'), imports);
  for (const name of imports) {
    const problem = problemWith(folder, name);
    if (problem !== undefined) problems.push(`${file} imports ${name}, but ${problem}`);
  }
  const makesPermit = imports.includes(`${PERMITS}grant.js`) || /\bas \w*Permit\b/.test(text);
  if (makesPermit && !file.startsWith(PERMITS))
    problems.push(`${file} makes a permit to destroy data, but only the rules in ${PERMITS} may.`);
  for (const [, name] of text.matchAll(exportedTypes)) {
    if (declarers.has(name))
      problems.push(`${file} exports the type ${name}, and so does ${declarers.get(name)}.`);
    declarers.set(name, file);
  }
  counts.set(dirname(file), (counts.get(dirname(file)) ?? 0) + 1);
}
for (const [folder, count] of counts) {
  if (count > MOST_FILES) problems.push(`${folder}/ has ${count} files. Group them by subject.`);
}
const visited = new Set();
for (const file of importsOf.keys()) findCircles(file, []);
process.stdout.write(problems.map((line) => `${line}\n`).join(''));
process.exitCode = problems.length === 0 ? 0 : 1;

function findCircles(file, way) {
  if (way.includes(file))
    problems.push(`a circle of imports: ${[...way.slice(way.indexOf(file)), file].join(' -> ')}`);
  if (visited.has(file)) return;
  visited.add(file);
  for (const next of importsOf.get(file) ?? []) findCircles(next, [...way, file]);
}

function problemWith(folder, imported) {
  if (/^(playground|bench|demo|test|scripts)\//.test(imported))
    return 'src/ must not import from other folders of the repository.';
  if (folder === undefined) return undefined;
  const mayImport = folder === 'domain' ? [] : [...new Set(['domain', 'util', ...layers[folder]])];
  const isPackage = !imported.startsWith('src/');
  if (isPackage && folder !== 'domain') return undefined;
  if ([folder, ...mayImport].some((allowed) => `${imported}/`.startsWith(`src/${allowed}/`)))
    return undefined;
  return `src/${folder}/ may import only: ${mayImport.join(', ') || 'nothing'}.`;
}
