import { isIP } from 'node:net';
import { PgcmError } from '../../domain/errors.js';
import { isPublic } from '../../util/net/public-address.js';
import { allOwnAddresses, type Host } from '../host.js';

/** Other hosts cannot reach the networks of this host's containers and virtual machines. */
const LOCAL_BRIDGE = /^(docker|br-[\da-f]{12}|podman|cni|flannel|cilium|kube-|virbr|lx[cd]br|incusbr)/;

/**
 * On a host with a public and a private address, the default route says little about the cluster's network. With
 * only private addresses, it is a fair guess, and a warning is enough.
 * @param ask returns undefined if nobody answers. The host then keeps its address.
 */
export async function chooseAddress(
  host: Host,
  ask: (question: string) => Promise<string | undefined>,
  own: readonly string[] = allOwnAddresses(undefined, LOCAL_BRIDGE).filter(
    (one) => isIP(one) === isIP(host.address),
  ),
): Promise<{ readonly host: Host; readonly warning: string }> {
  const inner = own.filter((one) => !isPublic(one) && !one.startsWith('169.254.'));
  const all = [...inner, ...own.filter(isPublic)];
  if (inner.length === 0 || all.length === 1) return { host, warning: '' };
  const describe = (one: string): string => `${one} (${isPublic(one) ? 'public' : 'private'})`;
  const choices = all.map((one, at) => `  ${at + 1}. ${describe(one)}\n`).join('');
  const question = `At which address shall the other hosts reach ${host.name}? Prefer a private network that all of them share.\n${choices}If nobody answers, it is ${host.address}. Type a number`;
  const answer = inner.length === all.length ? undefined : await ask(question);
  if (answer === undefined) {
    const others = all
      .filter((one) => one !== host.address)
      .map(describe)
      .join(', ');
    const warning = `Warning: the other hosts will reach ${host.name} at ${describe(host.address)}, but it also has ${others}. To choose, use --member-address ADDRESS.\n`;
    return { host, warning };
  }
  const address = all.find((one, at) => answer === one || answer === String(at + 1));
  if (address !== undefined) return { host: { ...host, address }, warning: '' };
  throw new PgcmError(
    'usage',
    `nothing is changed, because no address of ${host.name} was chosen. Run the command again, or add --member-address ADDRESS`,
  );
}
