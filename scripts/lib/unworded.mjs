// With PGCM_UNWORDED=1, the build replaces each sentence of the catalogue by its code. If the tests still pass, neither
// they nor pgcm depend on the wording.
import { readFileSync, writeFileSync } from 'node:fs';
import { inRepository } from './checkout.mjs';

export const isUnworded = process.env.PGCM_UNWORDED === '1';

const REPLACEMENT = `
const worded = word;
word = (code, ...rest) => [code, worded(code, ...rest)[1] && \`advice-for-\${code}\`];
`;

/** tsc leaves the output of an unchanged source alone, so this also undoes the replacement. */
export function setUnworded(isWanted) {
  const file = inRepository('dist/src/domain/problems/word.js');
  writeFileSync(file, readFileSync(file, 'utf8').replace(REPLACEMENT, '') + (isWanted ? REPLACEMENT : ''));
}
