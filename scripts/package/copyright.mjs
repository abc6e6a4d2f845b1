// Generates /usr/share/doc/pgcm/copyright, which contains the licences of everything in the package.
import { readFileSync } from 'node:fs';
import { inRepository } from '../lib/checkout.mjs';

/**
 * @typedef {object} Part a third-party program or library
 * @property {string} name the name and the version
 * @property {string} licence the SPDX name
 * @property {string[]} texts the paths of the licence files
 */

/** Debian provides these licences in /usr/share/common-licenses, so the copyright file only refers to them. */
const common = [
  [/^Apache-2\.0/, 'Apache-2.0'],
  [/^GPL-3\.0/, 'GPL-3'],
];

/** @param {Part[]} parts */
export function copyright(parts) {
  const own = readFileSync(inRepository('LICENSE'), 'utf8');
  // Many libraries have identical licence texts, so print each text only once.
  const byText = new Map();
  for (const part of parts) {
    const text = textOf(part);
    byText.set(text, [...(byText.get(text) ?? []), `${part.name} (${part.licence})`]);
  }
  const others = [...byText].map(([text, names]) => `${names.join('\n')}\n\n${indented(text)}`);
  return [
    'pgcm\n',
    indented(own),
    'This package contains these programs and libraries, too:\n',
    ...others,
  ].join('\n');
}

function textOf({ name, licence, texts }) {
  const [, file] = common.find(([pattern]) => pattern.test(licence)) ?? [];
  if (file !== undefined) return `The text of this licence is in /usr/share/common-licenses/${file}.`;
  if (texts.length === 0) return `${name} has no file with its licence.`;
  return texts.map((path) => readFileSync(path, 'utf8').trim()).join('\n\n');
}

function indented(text) {
  return `${text.trim().replace(/^(?=.)/gm, '  ')}\n`;
}
