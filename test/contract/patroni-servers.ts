import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { PatroniConfig } from '../../src/managers/patroni/patroni.js';
import { eventually } from '../support/eventually.js';
import { BINARIES } from './binaries.js';
import { EtcdServers } from './etcd-server.js';
import { freePort, serverFolder, ServerProcess } from './server-process.js';

interface Member {
  readonly name: string;
  readonly url: string;
  readonly process: ServerProcess;
}

interface Status {
  readonly state: string;
  readonly replication?: readonly { readonly state: string }[];
}

/** A real Patroni cluster: three members with asynchronous replication, each with a loopback address of its own. */
export class PatroniServers {
  readonly members: readonly Member[];
  readonly #etcd: EtcdServers;
  readonly #folder: ReturnType<typeof serverFolder>;

  static async start(): Promise<PatroniServers> {
    const etcd = await EtcdServers.start();
    const folder = serverFolder('patroni');
    const ports = { api: await freePort(), postgres: await freePort() };
    const members = ['pg01', 'pg02', 'pg03'].map((name, index): Member => {
      const address = `127.0.0.${11 + index}`;
      const file = join(folder.path, `${name}.yml`);
      const place = { name, address, folder: folder.path, etcd: etcd.endpoints[0] ?? '' };
      writeFileSync(file, configuration(place, ports));
      const url = `http://${address}:${ports.api}`;
      return { name, url, process: new ServerProcess('patroni', [file]) };
    });
    const servers = new PatroniServers(members, etcd, folder);
    try {
      await eventually(() => servers.isComplete(), {
        limit: 120_000,
        every: 200,
        what: 'Patroni reports a primary and two streaming standbys',
      });
    } catch (error) {
      const outputs = members.map(({ name, process }) => `${name}: ${process.output.slice(-2_000)}`);
      await servers.stop();
      throw new Error(
        `Patroni did not start a primary and two streaming standbys. The output of Patroni on each member:\n${outputs.join('\n')}`,
        {
          cause: error,
        },
      );
    }
    return servers;
  }

  private constructor(
    members: readonly Member[],
    etcd: EtcdServers,
    folder: ReturnType<typeof serverFolder>,
  ) {
    this.members = members;
    this.#etcd = etcd;
    this.#folder = folder;
  }

  /** pgcm's options for this cluster. They list only one member's URL, because pgcm finds the other members itself. */
  config(): PatroniConfig {
    return {
      'patroni-urls': [this.members[2]?.url ?? ''],
      'patroni-user': 'operator',
      'patroni-password': 'secret',
      'patroni-tls-ca': '',
      'patroni-tls-cert': '',
      'patroni-tls-key': '',
      'patroni-poll-interval': 250,
      'patroni-timeout': 5_000,
    };
  }

  /** True if every Patroni reports its PostgreSQL as running, and all standbys stream from the primary. */
  async isComplete(): Promise<boolean> {
    const statuses = await Promise.all(
      this.members.map(async ({ url, process }) => {
        if (!process.running) throw new Error(`Patroni at ${url} has exited`);
        const answer = await fetch(`${url}/primary`, { signal: AbortSignal.timeout(5_000) }).catch(
          () => undefined,
        );
        if (answer === undefined) return undefined;
        const { state, replication = [] } = (await answer.json()) as Status;
        // Check the state too: a standby can already be streaming while its Patroni still says `starting`.
        if (state !== 'running') return undefined;
        return answer.ok ? replication.filter((sender) => sender.state === 'streaming').length : 0;
      }),
    );
    return !statuses.includes(undefined) && statuses.includes(this.members.length - 1);
  }

  /** Changes the configuration of the cluster, like `patronictl edit-config`. */
  async configure(settings: object): Promise<void> {
    const [member] = this.members;
    const headers = { authorization: `Basic ${Buffer.from('operator:secret').toString('base64')}` };
    const request = { method: 'PATCH', body: JSON.stringify(settings), headers };
    const answer = await fetch(`${member?.url ?? ''}/config`, request);
    if (!answer.ok)
      throw new Error(
        `Patroni refused the new configuration: PATCH /config returned status ${answer.status}`,
      );
  }

  async stop(): Promise<void> {
    // Each Patroni stops its PostgreSQL before it exits.
    await Promise.all(this.members.map(({ process }) => process.end('SIGTERM', 60_000)));
    await this.#etcd.stop();
    this.#folder.remove();
  }
}

interface Place {
  readonly name: string;
  readonly address: string;
  readonly folder: string;
  readonly etcd: string;
}

/** The configuration file of one Patroni. Patroni reads YAML, and JSON is valid YAML. */
function configuration(
  { name, address, folder, etcd }: Place,
  ports: Readonly<Record<'api' | 'postgres', number>>,
): string {
  const everybody = ['local all all trust', 'host all all all trust', 'host replication all all trust'];
  return JSON.stringify({
    scope: 'contract',
    name,
    restapi: {
      listen: `${address}:${ports.api}`,
      connect_address: `${address}:${ports.api}`,
      authentication: { username: 'operator', password: 'secret' },
    },
    etcd3: { host: etcd.replace('http://', '') },
    bootstrap: {
      dcs: { ttl: 20, loop_wait: 1, retry_timeout: 3, postgresql: { use_pg_rewind: true } },
      initdb: [{ encoding: 'UTF8' }, { locale: 'C' }, 'no-sync'],
    },
    postgresql: {
      listen: `${address}:${ports.postgres}`,
      connect_address: `${address}:${ports.postgres}`,
      data_dir: join(folder, name),
      bin_dir: BINARIES,
      pgpass: join(folder, `${name}.pgpass`),
      authentication: { superuser: { username: 'postgres' }, replication: { username: 'postgres' } },
      parameters: { unix_socket_directories: '', fsync: 'off', shared_buffers: '16MB' },
      pg_hba: everybody,
    },
  });
}
