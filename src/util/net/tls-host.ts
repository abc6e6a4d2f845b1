import { isIP } from 'node:net';
import { checkServerIdentity, type PeerCertificate } from 'node:tls';

/**
 * A placeholder TLS server name (SNI), used when the host is given as an IP address. By default, gRPC would send the IP
 * address as the server name. RFC 6066 forbids that, and Node.js would print a warning. The servers ignore the
 * placeholder.
 */
const PLACEHOLDER_SERVER_NAME = 'address.invalid';

export interface TlsHost {
  /** The options for the gRPC channel. */
  readonly channel: Readonly<Record<string, string>>;
  /**
   * Checks the certificate against the host passed to `tlsHost`. Ignores the TLS server name, which may be a
   * placeholder.
   */
  readonly verify: { checkServerIdentity(name: string, peer: PeerCertificate): Error | undefined };
  /** The expiry date of the host's certificate. Undefined until the first connection. */
  readonly expires: () => Date | undefined;
}

/** The settings for a gRPC connection with TLS. `host` can be a name or an IP address. */
export function tlsHost(host: string): TlsHost {
  let expires: Date | undefined;
  return {
    channel: isIP(host) === 0 ? {} : { 'grpc.ssl_target_name_override': PLACEHOLDER_SERVER_NAME },
    verify: {
      checkServerIdentity: (_name, peer) => {
        expires = new Date(peer.valid_to);
        return checkServerIdentity(host, peer);
      },
    },
    expires: () => expires,
  };
}
