import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Client } from 'pg';
import { ssl } from './tls.js';
import type { HandoverConfig } from '../load/records.js';

/** A PostgreSQL server that no cluster manager knows. It listens on the loopback interface. */
export class PlainServer {
  readonly #folder: string;
  readonly #data: string;

  constructor(
    private readonly config: Pick<HandoverConfig, 'programs' | 'sharedBuffers'>,
    parent: string,
    readonly port: number,
  ) {
    this.#folder = mkdtempSync(join(parent, 'server-'));
    this.#data = join(this.#folder, 'data');
  }

  create(): void {
    this.#run('initdb', '--auth=trust', '--username=postgres', '--data-checksums', '--no-sync');
    if (!ssl) return;
    // PostgreSQL finds these files by their names, and the standby copies them.
    const key = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-keyout', 'server.key'];
    const args = ['req', '-x509', ...key, '-subj', '/CN=localhost', '-out', 'server.crt'];
    execFileSync('openssl', args, { cwd: this.#data, stdio: 'pipe' });
  }

  copy({ port }: PlainServer): void {
    this.#run(
      'pg_basebackup',
      '-h',
      '127.0.0.1',
      '-p',
      String(port),
      '-U',
      'postgres',
      '--checkpoint=fast',
      '--no-sync',
    );
  }

  /** With `upstream`, the server starts as a standby. */
  start(upstream?: PlainServer): void {
    const settings = [
      `port = ${this.port}`,
      "listen_addresses = '127.0.0.1'",
      "unix_socket_directories = ''",
      'max_connections = 200',
      `shared_buffers = ${this.config.sharedBuffers}`,
      'recovery_init_sync_method = syncfs',
      'wal_keep_size = 256MB',
      // With TLS, the comparison is with an installed cluster. That has archive_mode on, too.
      ...(ssl ? ['ssl = on', 'archive_mode = on', "archive_command = 'true'"] : []),
    ];
    if (upstream !== undefined) {
      settings.push(`primary_conninfo = 'host=127.0.0.1 port=${upstream.port} user=postgres'`);
      writeFileSync(join(this.#data, 'standby.signal'), '');
    }
    writeFileSync(join(this.#data, 'postgresql.auto.conf'), `${settings.join('\n')}\n`);
    this.#run('pg_ctl', 'start', '--wait', '--log', `${this.#data}.log`);
  }

  async connect(database = 'app'): Promise<Client> {
    const client = new Client({
      host: '127.0.0.1',
      port: this.port,
      user: 'postgres',
      database,
      query_timeout: 30_000,
      ssl,
    });
    // A shutdown ends the connection. Without a listener, that would crash the program.
    client.on('error', () => undefined);
    await client.connect();
    return client;
  }

  /** Asks for a fast shutdown. A signal avoids the start of pg_ctl, which would count as PostgreSQL's time. */
  beginShutdown(): void {
    process.kill(Number.parseInt(readFileSync(join(this.#data, 'postmaster.pid'), 'utf8'), 10), 'SIGINT');
  }

  get isRunning(): boolean {
    try {
      this.#run('pg_ctl', 'status');
      return true;
    } catch {
      return false;
    }
  }

  /** Writes out what `create` or `copy` has left in the page cache, so that no handover waits for it. */
  sync(): void {
    execFileSync('sync', ['--file-system', this.#folder]);
  }

  remove(): void {
    if (this.isRunning) this.#run('pg_ctl', 'stop', '--mode=immediate');
    rmSync(this.#folder, { recursive: true, force: true });
  }

  #run(program: string, ...args: string[]): void {
    execFileSync(join(this.config.programs, program), ['--pgdata', this.#data, ...args], { stdio: 'pipe' });
  }
}
