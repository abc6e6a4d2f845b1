// Only src/util/files/folders.ts may delete or rename a folder. oxlint checks the imports of node:fs. This checks for programs.
import { readFileSync } from 'node:fs';
import { relative } from 'node:path';
import { filesBelow, inRepository, repository } from '../lib/checkout.mjs';

const program = /['"`](?:\/usr)?(?:\/bin\/)?(mv|rm|pg_dropcluster)['"`](?!, \['-f')/g;

for (const path of filesBelow(inRepository('src'))) {
  for (const [, name] of readFileSync(path, 'utf8').matchAll(program)) {
    process.exitCode = 1;
    process.stdout.write(
      `${relative(repository, path)} runs ${name}, but only src/util/files/folders.ts may delete or rename folders.\n`,
    );
  }
}
