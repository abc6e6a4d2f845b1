import { randomUUID } from 'node:crypto';
import { hostname } from 'node:os';
import { makeFolder, replaceDurably } from '../../adapters/postgres/files.js';
import { DEFAULT_LOG_FILE, type ServerOptions } from '../../adapters/postgres/options.js';
import { configFileInUse } from '../../adapters/postgres/settings/moved-file.js';
import type { ConfigOf } from '../../config/options.js';
import type { StorageFlag } from '../../config/options/operation.js';
import { HomeFile } from '../identity/home.js';
import { replicationOptions } from '../local-postgres.js';
import { hostAndPort, parseAddress, type Address } from '../../domain/address.js';
import type { ListedMember } from '../../domain/cluster/coordination.js';
import { PgcmError } from '../../domain/errors.js';
import { MEMBER_NAME } from '../../domain/replication/entitlement.js';
import { ownAddresses } from '../../setup/host.js';
import { requireKnownFormat } from '../../util/files/state-format.js';
import { statePath } from '../../util/files/state-paths.js';
import { repositoryKeys } from '../../setup/certificates/repository-keys.js';
import { storedHostId } from '../../util/files/host-id.js';

/** @throws PgcmError `usage` if an option is missing */
export function serverOptions(
  config: Omit<
    ConfigOf<'create'>,
    | 'standby-password'
    | 'standby-password-file'
    | 'force'
    | 'clone'
    | 'from-backup'
    | 'repository'
    | StorageFlag
    | 'to'
  > & {
    readonly 'standby-password'?: string;
  },
): ServerOptions {
  const dataDirectory = config['postgres-data-dir'];
  if (dataDirectory === '') {
    throw new PgcmError(
      'usage',
      'postgres-data-dir is missing: pgcm runs PostgreSQL on this host, and needs its data directory',
    );
  }
  const configFile = config['postgres-config-file'];
  return {
    member: memberName(config),
    dataDirectory,
    binDir: config['postgres-bin-dir'],
    get configFile() {
      return configFileInUse(configFile, config['agent-state-dir']);
    },
    logFile: config['postgres-log-file'] || DEFAULT_LOG_FILE,
    stateDirectory: config['agent-state-dir'],
    local: replicationOptions(config, undefined),
    standbyUser: config['standby-user'],
    standbyPassword: config['standby-password'] || undefined,
    standbyConninfo: config['standby-conninfo'],
    keys: repositoryKeys,
  };
}

/**
 * Returns the `member-name` option, or the host name if that option is empty. The domain is stripped from the host name
 * unless `cluster-members` lists the fully qualified name.
 */
export function memberName(
  config: { readonly 'member-name': string; readonly 'cluster-members'?: readonly string[] },
  host = hostname(),
): string {
  const isListed = config['cluster-members']?.some((entry) => entry.startsWith(`${host}=`)) === true;
  const name = config['member-name'] || (isListed ? host : host.replace(/\..*/, ''));
  if (MEMBER_NAME.test(name)) return name;
  throw new PgcmError(
    'usage',
    `member-name: ${JSON.stringify(name)} is not a valid name. Use at most 63 characters: letters, digits, dots, underscores and hyphens. Begin with a letter or digit`,
  );
}

export async function thisMember(config: ConfigOf<'supervise'>): Promise<ListedMember> {
  const name = memberName(config);
  const listed = config['cluster-members'].find((entry) => entry.startsWith(`${name}=`));
  const address = memberAddress(config['member-address'] || (listed?.slice(name.length + 1) ?? ''));
  const [, port = ''] = /:(\d+)$/.exec(config['bind-address']) ?? [];
  const self = {
    name,
    host: await hostId(config['agent-state-dir']),
    address,
    port: config['postgres-port'],
    api: hostAndPort(address, port),
  };
  await requireKnownFormat(config['agent-state-dir']);
  await new HomeFile(statePath(config['agent-state-dir'], 'home.json')).settle(self);
  return self;
}

/** @throws PgcmError `usage` if member-address is empty, and this host does not have exactly one address */
function memberAddress(given: string): Address {
  if (given !== '') return parseAddress(given);
  const found = ownAddresses();
  const [only, ...others] = found;
  if (only !== undefined && others.length === 0) return parseAddress(only);
  throw new PgcmError(
    'usage',
    `this host has ${found.length === 0 ? 'no address' : `several addresses (${found.join(', ')})`}: ` +
      'set member-address to the address at which clients and other members reach this host',
  );
}

/** Returns an id of this host that survives restarts. pgcm uses it to detect two hosts with the same member name. */
async function hostId(stateDirectory: string): Promise<string> {
  const known = await storedHostId(stateDirectory);
  if (known !== undefined) return known;
  const id = randomUUID();
  await makeFolder(stateDirectory);
  await replaceDurably(statePath(stateDirectory, 'host'), `${id}\n`);
  return id;
}
