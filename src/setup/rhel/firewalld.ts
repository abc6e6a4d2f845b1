import { hostname, networkInterfaces } from 'node:os';
import { PgcmError } from '../../domain/errors.js';
import type { System } from '../system.js';

/** firewalld runs by default, and admits only SSH. What a host exposes is the administrator's choice, so pgcm opens nothing. */

type Firewall = Pick<System, 'run' | 'succeeds'>;

/** A TCP port, or the protocol of a virtual address. */
export type Traffic = number | 'vrrp';

interface Zone {
  readonly name: string;
  /** The values after a label, such as `ports`. */
  readonly field: (label: string) => readonly string[];
  readonly rules: readonly string[];
}

/** Reads what firewall-cmd prints about a zone or a service. */
function parse(text: string): Zone {
  return {
    name: text.split(/\s/)[0] ?? '',
    field: (label) => new RegExp(`^ +${label}:(.*)`, 'm').exec(text)?.[1]?.match(/\S+/g) ?? [],
    rules: text.match(/(?<=^\s+rule ).* accept\b/gm) ?? [],
  };
}

async function zonesOf(system: Firewall, flags: readonly string[]): Promise<readonly Zone[]> {
  return (await system.run('firewall-cmd', [...flags, '--list-all-zones'])).split(/\n(?=\S)/).map(parse);
}

/** Whether a zone admits something from any source at all. Only the administrator knows where the other hosts are. */
async function admitter(system: Firewall, { field, rules }: Zone): Promise<(traffic: Traffic) => boolean> {
  const inRules = (pattern: RegExp): string[] => rules.flatMap((rule) => pattern.exec(rule)?.[1] ?? []);
  const ports = [
    ...field('ports'),
    ...inRules(/\sport\s+port="([\d-]+)"\s+protocol="tcp"/).map((one) => `${one}/tcp`),
  ];
  const protocols = [...field('protocols'), ...inRules(/protocol\s+value="(\w+)"/)];
  for (const name of [...field('services'), ...inRules(/service\s+name="([^"]+)"/)]) {
    const service = parse(await system.run('firewall-cmd', ['--permanent', `--info-service=${name}`]));
    ports.push(...service.field('ports'));
    protocols.push(...service.field('protocols'));
  }
  const isOpen =
    field('target').includes('ACCEPT') ||
    rules.some((rule) => !/\b(port|service|protocol|icmp-type) /.test(rule));
  const covers = (range: string, port: number): boolean => {
    const [, first, last = first] = /^(\d+)(?:-(\d+))?\/tcp$/.exec(range) ?? [];
    return Number(first) <= port && port <= Number(last);
  };
  return (traffic) =>
    isOpen ||
    (traffic === 'vrrp'
      ? protocols.some((one) => one === 'vrrp' || one === '112')
      : protocols.includes('tcp') || ports.some((range) => covers(range, traffic)));
}

/** What the firewall blocks now or after a reboot, and the zone of the interface. */
export async function blockedTraffic(
  system: Firewall,
  device: string,
  wanted: readonly Traffic[],
): Promise<{ readonly zone: string; readonly blocked: readonly Traffic[] }> {
  const now = await zonesOf(system, []);
  const zone =
    now.find(({ field }) => field('interfaces').includes(device))?.name ??
    (await system.run('firewall-cmd', ['--get-default-zone']));
  const blocked = new Set<Traffic>();
  for (const zones of [now, await zonesOf(system, ['--permanent'])]) {
    const used = zones.filter(({ name, field }) => name === zone || field('sources').length > 0);
    const admitters = await Promise.all(used.map((one) => admitter(system, one)));
    for (const traffic of wanted) if (!admitters.some((admits) => admits(traffic))) blocked.add(traffic);
  }
  return { zone, blocked: wanted.filter((traffic) => blocked.has(traffic)) };
}

/**
 * @param address the one at which the other hosts reach this host
 * @throws PgcmError `refused`
 */
export async function requireOpenFirewall(
  system: Firewall,
  address: string,
  wanted: readonly Traffic[],
): Promise<void> {
  if (!(await system.succeeds('systemctl', ['is-active', '--quiet', 'firewalld']))) return;
  const [device = ''] =
    Object.entries(networkInterfaces()).find(([, all]) => all?.some((one) => one.address === address)) ?? [];
  const { zone, blocked } = await blockedTraffic(system, device, wanted);
  if (blocked.length === 0) return;
  const flags = blocked.map((one) => (one === 'vrrp' ? '--add-protocol=vrrp' : `--add-port=${one}/tcp`));
  const command = `firewall-cmd --zone=${zone} ${flags.join(' ')}`;
  throw new PgcmError(
    'refused',
    `firewalld on ${hostname()} blocks ${blocked.join(', ')}, now or after a reboot, so the other hosts could not reach this one. ` +
      `To admit only them, see "The firewall" in docs/rhel.md. To admit every address, run: ${command} && ${command} --permanent`,
  );
}
