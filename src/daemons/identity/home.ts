import { z } from 'zod';
import { replaceDurably } from '../../adapters/postgres/files.js';
import { thisMachine, type Machine } from './machine.js';
import { asJson, readState } from '../../util/files/state-reader.js';

const stored = z.object({
  name: z.string(),
  address: z.string(),
  /** The endpoint of the member's failover API. A witness has none. */
  api: z.string().optional(),
  /** Only `address`, if the machine had it. Behind NAT, the addresses that it had instead. */
  local: z.array(z.string()),
  boot: z.string(),
  /** The member has answered from another machine. So this one must not step in when that one reboots. */
  isCopy: z.boolean().optional(),
});

/** Where a member has last run. A copy of its disks finds out by this that it is somewhere else. */
export type Home = z.infer<typeof stored>;

export class HomeFile {
  readonly path: string;
  readonly #machine: Machine;

  constructor(path: string, machine: Machine = thisMachine) {
    this.path = path;
    this.#machine = machine;
  }

  /** Makes this machine the home of the member. */
  async settle({ name, address, api }: Pick<Home, 'name' | 'address' | 'api'>): Promise<void> {
    const [known, boot] = [await this.#read(), await this.#machine.boot()];
    const isLocal = known?.local.includes(address) === true || (await this.#machine.has(address));
    const home = { name, address, api, local: isLocal ? [address] : [...this.#machine.addresses()], boot };
    if (JSON.stringify(home) !== JSON.stringify(known)) await this.#write(home);
  }

  /**
   * @param configured the option member-address, which may be empty
   * @param answers whether the member answers at its home
   * @returns the member's home, if this machine must not act for the member
   */
  async elsewhere(configured: string, answers: (home: Home) => Promise<boolean>): Promise<Home | undefined> {
    const home = await this.#read();
    if (home === undefined) return undefined;
    if ((await Promise.all(home.local.map((one) => this.#machine.has(one)))).every(Boolean)) return undefined;
    // Without a boot, the address has only gone for a while. PostgreSQL may run, and needs its supervisor.
    const hasBooted = home.boot === '' || home.boot !== (await this.#machine.boot());
    const lacksAddress = configured === home.address && home.local.includes(configured);
    if (home.isCopy === true || (hasBooted && lacksAddress)) return home;
    // A member may move to a new address, and the addresses behind NAT may change. Then nobody stays behind.
    return (await answers(home)) ? { ...home, isCopy: true } : undefined;
  }

  /** Keeps what `elsewhere` has found out. */
  async remember(home: Home): Promise<void> {
    if (home.isCopy === true) await this.#write(home);
  }

  #read(): Promise<Home | undefined> {
    return readState(this.path, 'home.json', asJson(stored)).catch(() => undefined);
  }

  /** The proxy reads the file as another user. A full disk must not keep the member from starting. */
  #write(home: Home): Promise<void> {
    return replaceDurably(this.path, `${JSON.stringify(home)}\n`, 0o644).catch(() => undefined);
  }
}
