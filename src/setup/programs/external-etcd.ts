import { options, type Config, type OptionName } from '../../config/options.js';
import { PgcmError } from '../../domain/errors.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import type { OptionValues } from '../option-values.js';
import { places } from '../places.js';

/** An etcd cluster that the administrator has set up. pgcm does not change its etcd members or etcd users. */
export interface ExternalEtcd {
  /** The options with which pgcm reaches this etcd. */
  readonly settings: OptionValues;
  /** The option `etcd-namespace`. */
  readonly namespace: string;
  readonly open: () => Promise<Etcd>;
}

const names = [
  'etcd-endpoints',
  'etcd-namespace',
  'etcd-postgres-master-key',
  'etcd-tls-ca',
  'etcd-tls-cert',
  'etcd-tls-key',
  'etcd-user',
  'etcd-password-file',
] as const satisfies readonly OptionName[];

type EtcdConfig = Pick<Config, (typeof names)[number] | 'etcd-password'>;

/** Returns the connection options for the external etcd, or undefined if pgcm sets up its own etcd. */
export function externalEtcdSettings(config: EtcdConfig): OptionValues | undefined {
  const isOurs = config['etcd-tls-cert'] === places.cert;
  if (isOurs || String(config['etcd-endpoints']) === String(options['etcd-endpoints'].default))
    return undefined;
  if (config['etcd-password'] !== '' && config['etcd-password-file'] === '') {
    throw new PgcmError('usage', 'write the password for etcd into a file, and use --etcd-password-file');
  }
  const given = names.filter((name) => String(config[name]) !== String(options[name].default));
  return Object.fromEntries(given.map((name) => [name, config[name]]));
}
