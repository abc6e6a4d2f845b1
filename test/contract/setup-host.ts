import { join } from 'node:path';
import { places } from '../../src/setup/places.js';
import { System, type Access, type SystemRunOptions } from '../../src/setup/system.js';
import { BINARIES } from './binaries.js';
import { forever } from './etcd-support.js';

/** Lets the setup code work on a real PostgreSQL, without root and systemd. */
export class SetupHost extends System {
  /** Whether the units count as enabled. */
  isSetUp = false;
  readonly #path: (path: string) => string;

  /** The two folders stand for /etc/pgcm and the state directory. */
  constructor(folder: string, state: string) {
    super(forever);
    this.#path = (path) => path.replace('/etc/pgcm', join(folder, 'etc')).replace(places.state, state);
  }

  override read(path: string): Promise<string | undefined> {
    return super.read(this.#path(path));
  }

  override exists(path: string): Promise<boolean> {
    return super.exists(this.#path(path));
  }

  override write(path: string, content: string | Buffer, access: Access): Promise<boolean> {
    return super.write(this.#path(path), content, access);
  }

  override removeFile(path: string): Promise<void> {
    return super.removeFile(this.#path(path));
  }

  override succeeds(): Promise<boolean> {
    return Promise.resolve(this.isSetUp);
  }

  /** Runs only psql, and base64 to read a file. */
  override async run(
    program: string,
    args: readonly string[],
    { input = '' }: SystemRunOptions = {},
  ): Promise<string> {
    if (program === 'base64') return super.run(program, args.map(this.#path));
    if (!args.includes('psql')) return '';
    return super.run(
      program,
      args.map((one) => (one === 'psql' ? join(BINARIES, one) : one)),
      { input },
    );
  }
}
