// The servers on which the makers of Node.js, etcd and PgBouncer's packages publish them.
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { basename } from 'node:path';
import { inRepository } from '../lib/checkout.mjs';
import { Problem } from '../lib/problem.mjs';
import { run } from './run.mjs';

const servers = {
  PGCM_NODE_MIRROR: 'https://nodejs.org/dist',
  PGCM_ETCD_MIRROR: 'https://github.com/etcd-io/etcd/releases/download',
  PGCM_PGBOUNCER_MIRROR: 'https://apt.postgresql.org/pub/repos/apt',
};

/**
 * @param {keyof typeof servers} variable
 * @returns {string | undefined} the URL, unless the variable is `off`
 */
export function mirrorIn(environment, variable) {
  const mirror = environment[variable] || servers[variable];
  return mirror === 'off' ? undefined : mirror.replace(/\/+$/, '');
}

/** @returns {Buffer} the content */
export function download(url, file) {
  run(process.execPath, [inRepository('scripts/package/download.mjs'), url, file]);
  return readFileSync(file);
}

/** @throws Problem unless the content has this SHA-256 digest */
export function downloadChecked(url, file, digest) {
  if (createHash('sha256').update(download(url, file)).digest('hex') !== digest)
    throw new Problem(`${basename(url)} does not have the digest that its server lists`);
}
