import { isIPv4 } from 'node:net';

/** Private networks, carrier-grade NAT, loopback, link-local, benchmarks, and the reserved block. */
const NOT_ROUTED =
  /^(10|172\.(1[6-9]|2\d|3[01])|192\.168|100\.(6[4-9]|[7-9]\d|1[01]\d|12[0-7])|127|169\.254|198\.1[89]|2[45]\d)\./;

/** Whether the internet could reach this IP address, unless a firewall prevents it. */
export function isPublic(address: string): boolean {
  return isIPv4(address) ? !NOT_ROUTED.test(address) : /^[23][\da-f]{3}:/i.test(address);
}
