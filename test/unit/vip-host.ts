import { places } from '../../src/setup/places.js';

/** The files, the network and the unit pgcm-vip of a database host. Every other address has an owner. */
export class FakeHost {
  readonly files = new Map<string, string>([
    [places.config, 'member-name = "pg01"\n'],
    [places.caKey, 'key'],
  ]);
  readonly addresses = [{ local: '10.0.0.1', prefixlen: 24 }];
  /** What has happened to the unit, in order. */
  readonly events: string[] = [];
  hasKeepalived = true;
  isRunning = false;

  run(program: string, args: readonly string[]): Promise<string> {
    return Promise.resolve(this.#output(program, args));
  }

  #output(program: string, args: readonly string[]): string {
    if (program === 'ip' && args.includes('address')) {
      return JSON.stringify([{ ifname: 'eth0', flags: ['BROADCAST'], addr_info: this.addresses }]);
    }
    if (program === 'ip') return JSON.stringify([{ lladdr: '02:00:00:00:00:01', state: ['REACHABLE'] }]);
    if (program === 'rm') for (const path of args) this.files.delete(path);
    if (program === 'systemctl') this.events.push(args[0] ?? '');
    if (args[0] === 'disable') this.isRunning = false;
    return '';
  }

  succeeds(program: string): Promise<boolean> {
    return Promise.resolve(program === 'test' ? this.hasKeepalived : this.isRunning);
  }

  read(path: string): Promise<string | undefined> {
    return Promise.resolve(this.files.get(path));
  }

  write(path: string, content: string | Buffer): Promise<boolean> {
    const hasChanged = this.files.get(path) !== String(content);
    this.files.set(path, String(content));
    return Promise.resolve(hasChanged);
  }

  enable(): Promise<void> {
    this.events.push('enable');
    this.isRunning = true;
    return Promise.resolve();
  }
}
