import { z } from 'zod';
import type { EtcdOptions } from '../../adapters/etcd/client/client.js';
import { replaceDurably } from '../../adapters/postgres/files.js';
import { exists } from '../../setup/join/join-files.js';
import { places } from '../../setup/places.js';
import { statePath } from '../../util/files/state-paths.js';
import { onDisk } from './notices.js';
import { asJson, readState } from '../../util/files/state-reader.js';

// An application host has no etcd of its own, and `pgcm renew` updates its configuration only every few minutes. After a
// recovery, the survivor may be the only member that it knows. So its proxy stores the members as soon as they change.

const FILE = statePath(places.proxyState, 'etcd-members.json');

const urls = z.array(z.string().regex(/^https:\/\/[\w.:[\]-]+:\d+$/));

export async function storedMembers(file: string): Promise<readonly string[]> {
  return (await onDisk(file, () => readState(file, 'etcd-members.json', asJson(urls))).catch(() => [])) ?? [];
}

/** @param isKeeper true for the proxy, which writes the file */
export async function withStoredMembers(options: EtcdOptions, isKeeper: boolean): Promise<EtcdOptions> {
  if (await onDisk(places.caKey, () => exists(places.caKey)).catch(() => true)) return options;
  const stored = await storedMembers(FILE);
  // The next list tries again.
  const store = (found: readonly string[]): Promise<void> =>
    onDisk(FILE, () => replaceDurably(FILE, JSON.stringify(found), 0o644)).catch(() => undefined);
  const endpoints = [...new Set([...stored, ...options.endpoints])];
  return { ...options, endpoints, ...(isKeeper && { onMembers: store }) };
}
