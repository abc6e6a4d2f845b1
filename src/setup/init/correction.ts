import { readTomlFile } from '../../config/files.js';
import { withList, withText } from '../../config/toml-text.js';
import { PgcmError } from '../../domain/errors.js';
import { statePath } from '../../util/files/state-paths.js';
import { readSecrets, type Place } from '../certificates/cluster-secrets.js';
import { editConfig } from '../programs/config-edit.js';
import { clientUrl } from '../programs/configuration.js';
import { setOldMemberAside } from '../programs/etcd-members.js';
import { places } from '../places.js';
import type { Step } from '../steps.js';
import type { System } from '../system.js';
import type { InitOptions } from './init-options.js';
import type { Host } from '../host.js';
import { exists } from '../join/join-files.js';
import { USUAL_PORT } from '../programs/data-place.js';

/** A second run of `pgcm init` or `pgcm join` keeps config.toml. This lets its flags replace those of a failed run. */

export const START_AGAIN =
  'To start again, let the earlier command finish, and run pgcm leave: see "Correct a mistake" in docs/install.md';

/** Whether data or a running member depends on the values of an earlier run. */
export async function isSettled(system: Pick<System, 'read' | 'exists' | 'succeeds'>): Promise<boolean> {
  const secrets = await readSecrets(system);
  if (secrets === undefined) return false;
  const signs = [
    ...(['host', 'new', 'inheritance.json'] as const).map((name) => statePath(places.state, name)),
    ...(secrets.takeover === undefined ? [`${secrets.place.dataDirectory}/PG_VERSION`] : []),
  ];
  for (const sign of signs) if (await system.exists(sign)) return true;
  return system.succeeds('systemctl', ['is-enabled', '--quiet', 'pgcm-supervise']);
}

/** A finished `pgcm init` may be repeated with any flags. The host keeps its name and its address. */
export async function keepFinishedHost(
  system: Pick<System, 'succeeds'>,
  host: Host,
  signal: AbortSignal,
  file: string = places.config,
): Promise<{ readonly host: Host; readonly warning: string }> {
  const isFinished = await system.succeeds('systemctl', ['is-enabled', '--quiet', 'pgcm-join.socket']);
  const table = isFinished && (await exists(file)) ? (await readTomlFile(file, signal)).table : {};
  const [name, address] = [
    valueIn(table, 'member-name', host.name),
    valueIn(table, 'member-address', host.address),
  ];
  if (name === host.name && address === host.address) return { host, warning: '' };
  const warning = `Warning: this host stays ${name} (${address}), because its setup is complete. See "Correct a mistake" in docs/install.md.\n`;
  return { host: { name, address }, warning };
}

function valueIn(table: Readonly<Record<string, unknown>>, option: string, unset: string): string {
  const value = table[option];
  return typeof value === 'number' || (typeof value === 'string' && value !== '') ? String(value) : unset;
}

/**
 * @param place that of a database that is yet to be made
 * @returns no step if there is nothing to correct
 * @throws PgcmError `refused` if it is too late
 */
export async function correctionSteps(
  { system, host, externalEtcd, signal }: InitOptions,
  command: 'init' | 'join',
  place?: Place,
  file: string = places.config,
): Promise<readonly Step[]> {
  if (!(await exists(file))) return [];
  const table: Record<string, unknown> = {
    'postgres-port': USUAL_PORT,
    ...(await readTomlFile(file, signal)).table,
  };
  const wanted: Record<string, string | number> = {
    'member-name': host.name,
    'member-address': host.address,
    ...(place && { 'postgres-data-dir': place.dataDirectory, 'postgres-port': place.port }),
  };
  const changes = Object.entries(wanted).filter(
    ([name, value]) => valueIn(table, name, String(value)) !== String(value),
  );
  if (changes.length === 0) return [];
  const earlier = changes.map(([name]) => `--${name} ${String(table[name])}`).join(' ');
  const hasPeers = /^ETCD_INITIAL_CLUSTER=.*,/m.test((await system.read(places.etcdSettings)) ?? '');
  if ((await isSettled(system)) || (command === 'init' && hasPeers))
    throw new PgcmError(
      'refused',
      `nothing is changed, because this host is already set up with ${earlier}. ${START_AGAIN}`,
    );
  const startsEtcd = command === 'init' && externalEtcd === undefined;
  const edit = (before: string): string => {
    let text = changes.reduce((edited, [name, value]) => withText(edited, name, value), before);
    if (place !== undefined) text = withText(text, 'probe-port', place.port);
    return startsEtcd ? withList(text, 'etcd-endpoints', [clientUrl(host.address)]) : text;
  };
  const run = async (): Promise<void> => {
    // This etcd has the earlier name and address, and no member has used it.
    if (startsEtcd) {
      await setOldMemberAside(system);
      await system.removeFile(places.etcdSettings);
    }
    // etcd has started this service with the earlier values.
    await system.succeeds('systemctl', ['stop', 'pgcm-upkeep']);
    // This comes last, so that an interrupted correction is repeated.
    await editConfig(system, edit, file);
  };
  return [{ what: `replace ${earlier} of the earlier run`, run }];
}
