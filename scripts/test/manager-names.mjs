// Checks that each cluster manager (Pacemaker, Patroni) and its tools are mentioned only in that manager's folder under
// src/managers/. Files outside src/ are not checked.
// Usage: manager-names.mjs [FILE OR FOLDER IN src/]...
import { readFileSync } from 'node:fs';
import { relative } from 'node:path';
import { filesBelow, inRepository, repository } from '../lib/checkout.mjs';

const managers = [
  {
    folder: 'src/managers/pacemaker/',
    terms: /pacemaker|corosync|\bcrm_\w+|crmadmin|crmsh|cibadmin|\bCIB\b|\bpcs\b/i,
    alsoIn: [],
  },
  {
    folder: 'src/managers/patroni/',
    terms: /patroni/i,
    // These files may mention Patroni, too, because they validate or explain pgcm's options for Patroni.
    alsoIn: ['src/config/relations.ts', 'src/config/network-kinds.ts', 'src/cli/commands.ts'],
  },
];

/** Option and event names are part of pgcm's public interface, so they are allowed in any file. */
const names = /(pacemaker|patroni)-[a-z-]+|'(clients\.)?pacemaker\.[a-z_]+'/g;

/** These files may name any cluster manager, because they register the managers or declare their options. */
const allowed = ['src/managers/registry.ts', 'src/managers/explained.ts', 'src/config/options/'];

const wanted = process.argv.length > 2 ? process.argv.slice(2) : ['src/'];
const files = filesBelow(inRepository('src'))
  .map((path) => relative(repository, path))
  .filter((name) => wanted.some((path) => name.startsWith(path)))
  .filter((name) => !allowed.some((path) => name.startsWith(path)));
let found = 0;
for (const file of files) {
  const lines = readFileSync(inRepository(file), 'utf8').replace(names, '').split('\n');
  const others = managers.filter(({ folder, alsoIn }) => !file.startsWith(folder) && !alsoIn.includes(file));
  for (const { folder, terms } of others) {
    for (const [index, line] of lines.entries()) {
      if (!terms.test(line)) continue;
      found += 1;
      process.stdout.write(`${file}:${index + 1}: move this line to ${folder}: ${line.trim()}\n`);
    }
  }
}
process.exitCode = found === 0 ? 0 : 1;
