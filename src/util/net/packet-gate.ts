import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { isIP, type Socket } from 'node:net';
import { PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { execOk } from '../exec.js';

const TIMEOUT: Milliseconds = 5_000;

/** A SYN passes, because TCP would repeat it only after a second. */
const DROP = 'tcp dport @closed tcp flags & syn == 0 drop';

/** The other end of a TCP connection. */
export interface TcpPeer {
  readonly address: string;
  readonly port: number;
}

/** Clients that pass only until this host closes one of the connections that it has opened from these ports. */
export interface ConditionalPeers {
  readonly peers: readonly TcpPeer[];
  readonly whileOpen: readonly number[];
}

/**
 * Delays what clients send to a TCP port of this host. The kernel drops their packets, and TCP sends them again after
 * about 0.2, 0.6, 1.4 and 3 s. The rules have a table of their own in nftables, so they cannot admit a packet that the
 * host's firewall refuses. The methods need CAP_NET_ADMIN.
 */
export class PacketGate {
  readonly #port: number;
  readonly #table: string;
  #nft: WaitingNft | undefined;

  /** @param owner tells apart the gates of processes that share a port */
  constructor(port: number, owner: string) {
    this.#port = port;
    this.#table = `inet pgcm_${port}_${createHash('sha256').update(owner).digest('hex').slice(0, 8)}`;
  }

  /** Starts nft in advance, so that `close` is quick. */
  prepare(): void {
    this.#nft ??= startNft();
  }

  /** Undoes `prepare`. */
  dismiss(): void {
    void this.#nft?.('').catch(() => undefined);
    this.#nft = undefined;
  }

  /**
   * Delays all clients but `spared` and `conditional`. The kernel opens the gate after `limit`, also if this process dies.
   * @throws PgcmError `unsupported`
   */
  close(spared: readonly TcpPeer[], limit: Milliseconds, conditional?: ConditionalPeers): Promise<void> {
    const nft = this.#nft ?? startNft();
    this.#nft = undefined;
    return nft(
      `${this.#closedTable(spared, limit)}\n${conditional === undefined ? '' : this.#conditionalRules(conditional)}`,
    );
  }

  /** Lets these clients through a closed gate too. @throws PgcmError `unsupported` */
  spare(peers: readonly TcpPeer[]): Promise<void> {
    return startNft()(
      matchesFor(peers)
        .map((match) => `insert rule ${this.#table} input ${match} accept\n`)
        .join(''),
    );
  }

  /**
   * Lets all clients but `delayed` through a closed gate. The time limit of `close` still applies.
   * @throws PgcmError `unsupported`
   */
  narrow(delayed: readonly TcpPeer[]): Promise<void> {
    const rules = matchesFor(delayed).map((match) => `add rule ${this.#table} input ${match} ${DROP}\n`);
    return startNft()(`flush chain ${this.#table} input\n${rules.join('')}`);
  }

  /** Asks the kernel whether it would accept the rules, and changes nothing. @throws like `execOk` */
  async check(signal: AbortSignal): Promise<void> {
    await execOk('nft', ['--check', this.#closedTable([], TIMEOUT)], {
      what: 'nft --check',
      signal,
      timeout: TIMEOUT,
    });
  }

  /** @throws like `execOk` */
  async open(signal: AbortSignal): Promise<void> {
    // Only a table that exists can be deleted.
    await execOk('nft', [`add table ${this.#table}; delete table ${this.#table}`], {
      signal,
      timeout: TIMEOUT,
    });
  }

  /** Only the rules of a process that has died are deleted here, because nft then waits for the kernel at its exit. */
  #closedTable(spared: readonly TcpPeer[], limit: Milliseconds): string {
    const exceptions = matchesFor(spared).map((match) => `${match} accept`);
    return `add table ${this.#table}
    flush table ${this.#table}
    table ${this.#table} {
      set closed { type inet_service; flags timeout; elements = { ${this.#port} timeout ${limit}ms }; }
      chain input {
        type filter hook input priority 0;
        ${exceptions.join('\n')}
        ${DROP}
      }
    }`;
  }

  /** The kernel ends these exceptions as it sends the FIN. This process would learn of that too late. */
  #conditionalRules({ peers, whileOpen }: ConditionalPeers): string {
    const exceptions = matchesFor(peers).map(
      (match) => `insert rule ${this.#table} input ${match} meta l4proto != @ended accept\n`,
    );
    return `table ${this.#table} {
      set ended { type inet_proto; flags dynamic; size 1; }
      chain output {
        type filter hook output priority 0;
        tcp sport { ${[...new Set(whileOpen)].join()} } tcp flags & (fin | rst) != 0 add @ended { meta l4proto }
      }
    }
    ${exceptions.join('')}`;
  }
}

/** The expressions that match the packets of these peers: one for each IP version in use. */
function matchesFor(peers: readonly TcpPeer[]): readonly string[] {
  return Object.entries({ ip: 4, ip6: 6 }).flatMap(([family, version]) => {
    const elements = peers
      .filter(({ address }) => isIP(address) === version)
      .map(({ address, port }) => `${address} . ${port}`);
    return elements.length === 0 ? [] : `${family} saddr . tcp sport { ${[...new Set(elements)].join()} }`;
  });
}

/** Runs these commands as one transaction. */
type WaitingNft = (commands: string) => Promise<void>;

/** `exec` needs the input at the start. This nft waits for it, and does not keep pgcm from exiting meanwhile. */
function startNft(): WaitingNft {
  // Node.js passes a socket, but newer versions of nft read only from a file or a pipe.
  const child = spawn('bash', ['--norc', '-c', 'exec nft --file - < <(cat)'], {
    stdio: ['pipe', 'ignore', 'pipe'],
  });
  let said = '';
  const status = new Promise((resolve) =>
    child.on('error', (error) => (said += error.message)).on('close', resolve),
  );
  const handles = [child, child.stdin as Socket, child.stderr as Socket];
  child.stdin.on('error', () => undefined);
  child.stderr.setEncoding('utf8').on('data', (text: string) => (said += text));
  for (const handle of handles) handle.unref();
  return async (commands) => {
    for (const handle of handles) handle.ref();
    child.stdin.end(commands);
    if ((await status) !== 0) throw new PgcmError('unsupported', `nft failed: ${said.trim().slice(0, 200)}`);
  };
}
