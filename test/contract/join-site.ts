import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import type { Server } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Etcd } from '../../src/adapters/etcd/client/client.js';
import {
  DATABASE_HOST,
  newAuthority,
  newKey,
  publicKeyOf,
  sign,
  type Authority,
} from '../../src/setup/certificates/certificates.js';
import { newSecrets } from '../../src/setup/certificates/cluster-secrets.js';
import { createUsers } from '../../src/setup/programs/etcd.js';
import { joinService } from '../../src/setup/join/join-service.js';
import { ports } from '../../src/setup/places.js';
import { parseToken, Tokens, type Token } from '../../src/setup/join/tokens.js';
import { FakeLog } from '../fakes/log.js';
import { EtcdServers } from './etcd-server.js';
import { closeClients, connect, forever } from './etcd-support.js';

export interface Pem {
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
}

export function listen(server: Server, address: string): Promise<void> {
  return new Promise((resolve, reject) => server.once('error', reject).listen(ports.join, address, resolve));
}

async function issue(commonName: string, from: Authority): Promise<Pem> {
  const key = newKey();
  const addresses = commonName === DATABASE_HOST ? ['127.0.0.1'] : [];
  return { ca: from.cert, cert: await sign(from, publicKeyOf(key), { commonName, addresses }, forever), key };
}

/** The join service of a database host, and a real etcd with the certificates and users of `pgcm init`. */
export class JoinSite {
  readonly secrets = newSecrets('17', { dataDirectory: '/data', configFile: '', port: 5432 });
  /** The log of the join service. */
  readonly said: string[] = [];
  readonly authority: Authority;
  readonly servers: EtcdServers;
  /** A connection with the rights of a database host. */
  readonly etcd: Etcd;
  readonly #folder: string;
  readonly #tokens: Tokens;
  readonly #service: Server;

  private constructor(
    folder: string,
    authority: Authority,
    identity: Pem,
    servers: EtcdServers,
    { isExternalEtcd, namespace }: { readonly isExternalEtcd: boolean; readonly namespace: string },
  ) {
    this.#folder = folder;
    this.#tokens = new Tokens(join(folder, 'tokens'));
    this.authority = authority;
    this.servers = servers;
    this.etcd = this.connect(identity);
    this.#service = joinService(
      {
        ...{ authority, ...identity, secrets: this.secrets, tokens: this.#tokens },
        ...{ etcd: this.etcd, etcdVersion: '3.4', isExternalEtcd, namespace, log: new FakeLog() },
        say: (text) => void this.said.push(text),
      },
      forever,
    );
  }

  /** @param address a loopback address that no other test uses, because the port of the join service is fixed */
  static async start(address: string, isExternalEtcd = false, namespace = ''): Promise<JoinSite> {
    const folder = mkdtempSync(join(tmpdir(), 'pgcm-join-'));
    const authority = await newAuthority(forever);
    const identity = await issue(DATABASE_HOST, authority);
    const file = (name: keyof Pem): string => {
      writeFileSync(join(folder, name), identity[name], { mode: 0o600 });
      return join(folder, name);
    };
    const [ca, cert, key] = [file('ca'), file('cert'), file('key')];
    const tls = { ca, serverCert: cert, serverKey: key, clientCert: cert, clientKey: key };
    const site = new JoinSite(folder, authority, identity, await EtcdServers.start({ tls }), {
      isExternalEtcd,
      namespace,
    });
    if (!isExternalEtcd) await createUsers(site.etcd, forever);
    await listen(site.#service, address);
    return site;
  }

  issue(commonName: string, from = this.authority): Promise<Pem> {
    return issue(commonName, from);
  }

  connect({ ca, cert, key }: Pem): Etcd {
    return connect(this.servers, {
      tls: { ca: Buffer.from(ca), cert: Buffer.from(cert), key: Buffer.from(key) },
    });
  }

  async newToken(kind: 'database' | 'app', serves?: readonly string[]): Promise<Token> {
    return parseToken(await this.#tokens.create(this.authority.cert, { kind, hosts: 5, serves }, Date.now()));
  }

  async stop(): Promise<void> {
    this.#service.close();
    this.#service.closeAllConnections();
    closeClients();
    await this.servers.stop();
    rmSync(this.#folder, { recursive: true });
  }
}
