import { isIP } from 'node:net';
import { isOwnAddress } from '../../adapters/etcd/client/endpoint.js';
import { parseAddress, quote } from '../../domain/address.js';
import { describeError, PgcmError } from '../../domain/errors.js';
import { addressesOf, allOwnAddresses, type Host } from '../host.js';

/** The last part begins with a letter, because the resolver reads 10.1 and 0x7f as addresses. */
const DNS_NAME = /^(?=.{1,253}$)([a-z\d][\w-]{0,62}\.)*[a-z][\w-]{0,62}$/;

const LOCALHOST = /(^|\.)localhost(\.localdomain)?$/;

/**
 * Checks the option member-address, and resolves it if it is a name.
 * @param given has the option as its address
 * @param isWitness only etcd connects to a witness, so its address may stay a name
 * @throws PgcmError `usage`
 */
export async function checkAddress(
  given: Host,
  isWitness = false,
  resolve: typeof addressesOf = addressesOf,
  own: readonly string[] = allOwnAddresses(),
): Promise<{ readonly host: Host; readonly warning: string }> {
  const { name, address: text } = given;
  const has = `${name} has ${own.join(', ') || 'no address'}`;
  const refusal = (why: string): PgcmError =>
    new PgcmError(
      'usage',
      `nothing is changed, because member-address ${why}. Correct that, or give an IP address with --member-address: ${has}`,
    );
  if (isIP(text) !== 0) {
    try {
      parseAddress(text);
    } catch (error) {
      throw refusal(describeError(error));
    }
    const warning = `Warning: ${has}, and not ${text}. That address works only if NAT leads it to this host.\n`;
    return { host: given, warning: own.includes(text) || isOwnAddress(text) ? '' : warning };
  }
  const dnsName = text.toLowerCase().replace(/\.$/, '');
  if (!DNS_NAME.test(dnsName)) throw refusal(`${quote(text)} is neither an IP address nor a DNS name`);
  const found = await resolve(text).catch((error: unknown) => {
    throw refusal(`${text} is not known (${describeError(error)})`);
  });
  const [address = '', ...others] = new Set(found);
  const loopback = found.find((one) => one.startsWith('127.') || one === '::1');
  // etcd listens on all addresses, and advertises the name. What counts is how the other hosts resolve it.
  if (isWitness && !LOCALHOST.test(dnsName) && (others.length > 0 || !own.includes(address))) {
    const warning = `Warning: ${text} resolves to ${[address, ...others].join(', ')} here, so the cluster will use the name itself. Every other host must resolve it to an address that leads to ${name}.\n`;
    return { host: given, warning };
  }
  if (loopback !== undefined)
    throw refusal(
      `${text} resolves to ${loopback}, which no other host can reach. The usual cause is a line in /etc/hosts`,
    );
  if (others.length > 0) throw refusal(`${text} has several addresses (${[address, ...others].join(', ')})`);
  if (!own.includes(address)) throw refusal(`${text} resolves to ${address}, which is not this host's own`);
  return { host: { name, address, dnsName }, warning: '' };
}
