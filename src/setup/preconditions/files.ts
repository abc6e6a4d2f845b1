import { realpath } from 'node:fs/promises';
import { hostname } from 'node:os';
import { dirname, resolve } from 'node:path';
import { describeError, hasCode } from '../../domain/errors.js';
import { DATABASE_HOST, newKey, publicKeyOf, sign } from '../certificates/certificates.js';
import { readAuthority } from '../certificates/identity.js';
import { sandboxOf } from '../packaging/folders.js';
import type { InitOptions } from '../init/init-options.js';
import { places } from '../places.js';
import { shellWord, type System } from '../system.js';
import type { Examined } from '../takeover/obstacles.js';
import { asService, type PgcmUnit } from './as-service.js';

/** The files of the site that pgcm's services could not use, each with what to do. */

const ETCD_FILES = ['etcd-tls-ca', 'etcd-tls-cert', 'etcd-tls-key', 'etcd-password-file'] as const;

export async function unreadableEtcdFiles(
  { system, externalEtcd }: InitOptions,
  kind: 'database' | 'app',
): Promise<readonly string[]> {
  const named = ETCD_FILES.filter((option) => externalEtcd?.settings[option] !== undefined);
  if (named.length === 0) return [];
  const units: readonly PgcmUnit[] =
    kind === 'app' ? ['pgcm-proxy'] : ['pgcm-proxy', 'pgcm-supervise', 'pgcm-join'];
  const found = new Map<string, string>();
  for (const unit of units) {
    const may = await asService(system, unit);
    for (const option of named.filter((one) => !found.has(one))) {
      const [path, copy] = [String(externalEtcd?.settings[option]), `${dirname(places.config)}/${option}`];
      if (await may('read', path)) continue;
      // The original may be PostgreSQL's key too, whose mode must stay.
      const remedy =
        path === copy
          ? `Run: chmod a+x ${dirname(copy)} && chgrp pgcm ${copy} && chmod g+r ${copy}`
          : `Use --${option} ${copy} after this, and repeat it when the file changes: install -D -g pgcm -m 0440 ${shellWord(path)} ${copy}`;
      found.set(option, `the service ${unit} on ${hostname()} could not read ${path}. ${remedy}`);
    }
  }
  return [...found.values()];
}

/** From its next start on, PostgreSQL runs in the sandbox of `pgcm supervise`. */
export async function hiddenFromServer(
  system: System,
  { existing, certificate }: Examined,
): Promise<readonly string[]> {
  const { place, settings, lines, tablespaces } = existing;
  const kept = certificate === 'accepted' ? ['ssl_cert_file', 'ssl_key_file'] : [];
  const needed = {
    read: [
      ...['hba_file', 'ident_file', 'ssl_ca_file', 'ssl_crl_file', ...kept].map((name) => settings[name]),
      ...lines.map(({ file }) => file),
    ],
    write: [
      '.',
      'pg_wal',
      ...tablespaces,
      settings['logging_collector'] === 'on' ? settings['log_directory'] : '',
    ],
  };
  const may = await asService(system, 'pgcm-supervise', await sandboxOf(place));
  const found: string[] = [];
  for (const how of ['read', 'write'] as const) {
    for (const name of new Set(needed[how])) {
      if (!name) continue;
      const path = resolve(place.dataDirectory, name);
      const real = await realpath(path).catch(() => undefined);
      if (real === undefined || (await may(how, path))) continue;
      found.push(
        `PostgreSQL could not ${how} ${real} in the sandbox of pgcm-supervise on ${hostname()}. ` +
          'Move it, or set ProtectHome=no and ProtectSystem=no under [Service] with: systemctl edit pgcm-supervise',
      );
    }
  }
  return found;
}

/** The site may have put its own CA in place. */
export async function unusableAuthority({ system, host, signal }: InitOptions): Promise<readonly string[]> {
  const authority = await readAuthority(system);
  if (authority === undefined) return [];
  try {
    await sign(
      authority,
      publicKeyOf(newKey()),
      { commonName: DATABASE_HOST, addresses: [host.address] },
      signal,
    );
    return [];
  } catch (error) {
    if (hasCode(error, 'aborted')) throw error;
    return [
      `pgcm cannot sign a certificate on ${host.name} (${describeError(error)}). Put the key of ${places.ca} into ${places.caKey}, without a passphrase`,
    ];
  }
}
