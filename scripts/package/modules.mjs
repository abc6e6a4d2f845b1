// Lists the npm packages that pgcm needs at runtime.
import { readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { filesBelow, repository } from '../lib/checkout.mjs';

const isLicence = /^(licen[cs]e|copying|notice)/i;

/** The bundler writes the folders of the bundled npm packages to this file. */
export const libraryList = 'dist/libraries.json';

/** @returns {import('./copyright.mjs').Part[]} the npm packages that are bundled into dist/pgcm */
export function librariesInProgram(checkout = repository) {
  return JSON.parse(readFileSync(join(checkout, libraryList), 'utf8')).map((name) => {
    const folder = join(checkout, name);
    const manifest = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'));
    const texts = ownFiles(folder).filter((file) => isLicence.test(basename(file)));
    return {
      name: `${manifest.name} ${manifest.version}`,
      licence: manifest.license,
      texts: texts.map((file) => join(folder, file)),
    };
  });
}

/** The licences of the bundled libraries, which must accompany each copy of the program. */
export function licenceTexts(checkout) {
  const sections = librariesInProgram(checkout).map(({ name, licence, texts }) =>
    [`== ${name} (${licence})`, ...texts.map((path) => readFileSync(path, 'utf8').trim())].join('\n\n'),
  );
  return `${['The folders libraries/ and web/ contain these npm packages.', ...sections].join('\n\n')}\n`;
}

/** Lists the files of a package. Skips nested packages, because they are listed separately. */
function ownFiles(folder) {
  return filesBelow(folder)
    .map((file) => file.slice(folder.length + 1))
    .filter((file) => !file.startsWith('node_modules/'));
}
