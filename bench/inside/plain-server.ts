import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Client } from 'pg';
import { ssl } from './tls.js';

/** A PostgreSQL server that no cluster manager knows. It listens on the loopback interface. */
export class PlainServer {
  readonly #data: string;

  constructor(
    private readonly programs: string,
    folder: string,
    readonly port: number,
  ) {
    this.#data = join(folder, String(port));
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
    // The sizes are those of the playground's nodes.
    const settings = [
      `port = ${this.port}`,
      "listen_addresses = '127.0.0.1'",
      "unix_socket_directories = ''",
      'max_connections = 200',
      'shared_buffers = 64MB',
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

  async connect(): Promise<Client> {
    const client = new Client({
      host: '127.0.0.1',
      port: this.port,
      user: 'postgres',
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

  kill(): void {
    if (this.isRunning) this.#run('pg_ctl', 'stop', '--mode=immediate');
  }

  #run(program: string, ...args: string[]): void {
    execFileSync(join(this.programs, program), ['--pgdata', this.#data, ...args], { stdio: 'pipe' });
  }
}
