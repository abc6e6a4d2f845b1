import { existsSync, readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import type { System } from '../system.js';

/** The part of the virtual address that the installation needs. The rest is in src/setup/vip/. */

export const VIP_UNIT = 'pgcm-vip';

export const vipPlaces = {
  /** The address and its interface, for pgcm-vip.service. This file is written first, and deleted last. */
  settings: '/etc/pgcm/vip.env',
  keepalived: '/etc/pgcm/keepalived.conf',
  check: '/etc/pgcm/vip-check',
} as const;

const vipIn = (settings: string): string | undefined => /^ADDRESS=([\da-f.:]+)$/m.exec(settings)?.[1];

/** The virtual address that keepalived may put on this host at any moment. */
export function localVip(file: string = vipPlaces.settings): string | undefined {
  return existsSync(file) ? vipIn(readFileSync(file, 'utf8')) : undefined;
}

/** For a daemon, which a hanging disk must not freeze. */
export const readLocalVip = (): Promise<string | undefined> =>
  readFile(vipPlaces.settings, 'utf8').then(vipIn, () => undefined);

/** Stops keepalived. If this host has the address, another host takes it within a second. */
export async function giveUpVip(system: Pick<System, 'run' | 'read'>): Promise<void> {
  if ((await system.read(vipPlaces.settings)) === undefined) return;
  await system.run('systemctl', ['disable', '--now', '--quiet', VIP_UNIT]);
  await system.run('rm', ['-f', vipPlaces.keepalived, vipPlaces.check, vipPlaces.settings]);
}
