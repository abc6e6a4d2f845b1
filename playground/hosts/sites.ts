/** Spreads Debian hosts over sites. Each site gets a switch of its own, and delay-line.py connects these switches. */
import { startDelayLine, type DelayLine } from '../delay.js';
import { runChecked } from '../exec.js';
import type { Hosts } from './hosts.js';

const timeoutMs = 10_000;

/**
 * Until `end()`, a round trip between hosts of different sites takes `roundTripMs` longer. Connections stay open.
 * The hosts have no Python, so this machine needs it.
 * @param sites the names of the hosts at each site. A host that is not named reaches none of them.
 */
export async function moveApart(
  hosts: Hosts,
  sites: readonly (readonly string[])[],
  roundTripMs: number,
): Promise<DelayLine> {
  const enter = [`--target=${hosts.world}`, '--net'];
  const ip = async (commands: readonly string[]): Promise<void> => {
    const input = commands.map((command) => `link ${command}\n`).join('');
    await runChecked('nsenter', [...enter, '--', 'ip', '-batch', '-'], { input, timeoutMs });
  };
  const ports = await Promise.all(
    sites.flatMap((names, site) =>
      names.map(async (name) => {
        const [card] = JSON.parse(await hosts.check(name, 'ip -json link show eth0')) as [
          { address: string },
        ];
        return `line${site}=${card.address}`;
      }),
    ),
  );
  await ip(
    sites.flatMap((_, site) => [
      `add site${site} up type bridge`,
      `add line${site} up type veth peer name uplink${site}`,
      `set uplink${site} master site${site} up`,
    ]),
  );
  const line = await startDelayLine(enter, roundTripMs / 2, ports);
  const end = async (): Promise<void> => {
    await ip(sites.flat().map((name) => `set dev ${name} master br0`)).finally(() => line.end());
    await ip(sites.flatMap((_, site) => [`del line${site}`, `del site${site}`]));
  };
  await ip(sites.flatMap((names, site) => names.map((name) => `set dev ${name} master site${site}`)));
  return { ...line, end };
}
