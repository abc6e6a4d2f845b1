// Lists the npm packages that pgcm needs at runtime.
import { readFileSync } from 'node:fs';
import { basename } from 'node:path';
import { filesBelow, inRepository } from '../lib/checkout.mjs';

const isLicence = /^(licen[cs]e|copying|notice)/i;

/** @returns {import('./copyright.mjs').Part[]} the npm packages that are bundled into dist/pgcm */
export function librariesInProgram() {
  const { packages } = JSON.parse(readFileSync(inRepository('package-lock.json'), 'utf8'));
  return Object.entries(packages)
    .filter(([folder, { dev, optional }]) => folder !== '' && !dev && !optional)
    .flatMap(([folder, { version, license }]) => {
      const files = ownFiles(inRepository(folder));
      // Skip packages that contain no JavaScript, such as @types/node.
      if (!files.some((file) => /js$/.test(file))) return [];
      const texts = files.filter((file) => isLicence.test(basename(file)));
      return [
        {
          name: `${folder.replace(/.*node_modules\//, '')} ${version}`,
          licence: license,
          texts: texts.map((file) => inRepository(folder, file)),
        },
      ];
    });
}

/** Lists the files of a package. Skips nested packages, because package-lock.json lists them separately. */
function ownFiles(folder) {
  return filesBelow(folder)
    .map((file) => file.slice(folder.length + 1))
    .filter((file) => !file.startsWith('node_modules/'));
}
