import { withText } from '../../config/toml-text.js';
import { settingsOf } from '../../adapters/pgbouncer/endpoints/derive.js';
import { covers } from '../../adapters/pgbouncer/listen-addr.js';
import { describeError, PgcmError } from '../../domain/errors.js';
import type { EtcdVipStore } from '../../adapters/etcd/stores/hosts/vip-store.js';
import { editConfig } from '../programs/config-edit.js';
import type { Host } from '../host.js';
import { places } from '../places.js';
import { shellWord, worldReadable, type System } from '../system.js';
import { giveUpVip, VIP_UNIT, vipPlaces } from '../programs/virtual-address.js';
import { checkScript, KEEPALIVED, keepalivedConfig, unitSettings, type VipPlan } from './keepalived.js';
import { assignments, placeFor } from './network.js';
import { platform } from '../../util/this-platform.js';
import { requireVipAllowed } from '../packaging/host-rules.js';

export interface Follower {
  readonly system: Pick<System, 'run' | 'succeeds' | 'read' | 'write' | 'enable'>;
  /** Changes the configuration file. The default is editConfig(). */
  readonly edit?: typeof editConfig;
  readonly store: Pick<EtcdVipStore, 'read' | 'report'>;
  /** Called only on a database host. */
  readonly host: () => Promise<Host>;
  readonly ports: () => Promise<Pick<VipPlan, 'pooledPort' | 'otherPorts'>>;
  /** Adds the address in `vipPlaces.settings` to the certificate of this host, and makes PgBouncer load it. */
  readonly renewCertificate: () => Promise<void>;
  readonly say: (text: string) => void;
  readonly signal: AbortSignal;
}

/**
 * Makes this host agree with the virtual address in etcd. If etcd has no such record, perhaps after a restore, the host
 * stays as it is. A host that cannot take the address reports why in etcd, for `pgcm status`.
 */
export async function followVip(given: Follower): Promise<void> {
  const { system, store, say, signal, edit = editConfig } = given;
  // This host has just left the cluster.
  if ((await system.read(places.config)) === undefined) return;
  const { address } = await store.read(signal);
  if (address === undefined) return;
  if (await edit(system, (config) => withVip(config, address))) {
    say(address === '' ? 'the cluster has no virtual address now' : `the virtual address is now ${address}`);
  }
  if ((await system.read(places.caKey)) === undefined) return;
  const host = await given.host();
  let problem = '';
  try {
    if (address === '') await giveUpVip(system);
    else await takePart(given, host, address);
  } catch (error) {
    if (!(error instanceof PgcmError) || signal.aborted) throw error;
    problem = describeError(error);
    say(problem);
  }
  await store.report({ name: host.name, address, problem }, signal);
}

/** @throws PgcmError `refused` */
export async function requireKeepalived(system: Pick<System, 'succeeds' | 'run'>, host: Host): Promise<void> {
  if (await system.succeeds('test', ['-x', KEEPALIVED])) return requireVipAllowed(system, host);
  const advice = `Run on ${host.name}: ${platform.commands.install('keepalived')}`;
  throw new PgcmError('refused', `a virtual address needs keepalived, which is not installed. ${advice}`);
}

async function takePart(given: Follower, host: Host, vip: string): Promise<void> {
  const { system } = given;
  const known = await system.read(vipPlaces.settings);
  // The old address must go even if this host cannot take the new one.
  if (known?.includes(`\nADDRESS=${vip}\n`) === false) await giveUpVip(system);
  await requireKeepalived(system, host);
  const all = await assignments(system);
  // pgcm-vip.service would take the address off the interface.
  if (
    all.some(
      ({ address, prefix }) =>
        address === vip && (prefix < (vip.includes(':') ? 128 : 32) || vip === host.address),
    )
  ) {
    const advice = 'Choose another virtual address: pgcm vip ADDRESS';
    throw new PgcmError('refused', `${vip} is a fixed address of ${host.name}. ${advice}`);
  }
  const { listen_addr: addresses = '*' } = settingsOf((await system.read(places.bouncerTemplate)) ?? '');
  const missing = [host.address, vip].filter((one) => !covers(addresses, one)).join(', ');
  if (missing !== '')
    throw new PgcmError(
      'refused',
      `PgBouncer does not listen on ${missing}. Run on ${host.name}: pgcm listen ${shellWord(`${addresses}, ${missing}`.replaceAll(' ', ''))}`,
    );
  const plan = { vip, place: placeFor(vip, host, all), ...(await given.ports()) };
  await system.write(vipPlaces.settings, unitSettings(plan), worldReadable);
  const isRunning = await system.succeeds('systemctl', ['is-active', '--quiet', VIP_UNIT]);
  // Clients that verify the certificate must not reach this host before its certificate has the address.
  if (!isRunning) await given.renewCertificate();
  await system.write(vipPlaces.check, checkScript, { ...worldReadable, mode: 0o755 });
  const hasChanged = await system.write(vipPlaces.keepalived, keepalivedConfig(plan), worldReadable);
  // A reload keeps the address where it is. A restart would move it.
  if (isRunning && hasChanged) await system.run('systemctl', ['reload', VIP_UNIT]);
  if (!isRunning) await system.enable(VIP_UNIT);
}

/** Sets or removes the option `vip` in a configuration file. Everything else stays as it is. */
export function withVip(config: string, vip: string): string {
  return withText(config, 'vip', vip || undefined);
}
