import { readGuarded } from '../../util/files/guarded-paths.js';
import { ifExists } from '../../util/files/if-exists.js';
import { derivedKey } from '../../util/crypto/seal.js';
import { readAuthority } from './identity.js';
import { places } from '../places.js';
import { groupReadable, type System } from '../system.js';

/**
 * The keys that encrypt the record of the backup repository in etcd. They come from the CA's key, which all database
 * hosts have, and which never was in etcd. Earlier ones stay, for a restored etcd.
 */

const keysIn = (text = ''): readonly string[] => text.match(/^[0-9a-f]{64}$/gm) ?? [];

/** The newest comes first. Empty on a host that was set up by hand. */
export async function repositoryKeys(): Promise<readonly Buffer[]> {
  const text = await ifExists(readGuarded(places.repositoryKeys).then(String));
  return keysIn(text).map((key) => Buffer.from(key, 'hex'));
}

export async function keepRepositoryKeys(system: Pick<System, 'read' | 'write'>): Promise<void> {
  const authority = await readAuthority(system);
  if (authority === undefined) return;
  const current = derivedKey(authority.key, 'repository').toString('hex');
  const known = keysIn(await system.read(places.repositoryKeys));
  if (known[0] === current) return;
  await system.write(
    places.repositoryKeys,
    `${[...new Set([current, ...known])].join('\n')}\n`,
    groupReadable,
  );
}
