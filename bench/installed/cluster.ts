/** The README's installed hosts, behind the interface of a playground, so that every benchmark can measure them. */
import type { ChildProcess } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { Playground, type HostStatus, type WorldStatus } from '../../playground/client.js';
import type { Missing } from '../../playground/cluster.js';
import type { ClusterKind, DaemonName } from '../../playground/clusters/kind.js';
import { native } from '../../playground/clusters/native.js';
import type { DiskHealth, DiskName } from '../../playground/hardware.js';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { readmeHosts } from '../../playground/hosts/installed.js';
import { spawnInside, type InsideOptions } from '../../playground/inside.js';
import { chooseRelease, postgresPlaces, type PostgresPlaces } from '../../playground/release.js';
import { clientHost, equip, ETCD_LOGIN } from './equip.js';
import { flushMsOf, fullSpeed, type DiskSpeed } from '../common/hardware.js';

export class InstalledCluster extends Playground {
  readonly #hosts: Hosts;
  readonly #release: string;
  readonly #off = new Set<string>();
  #speed: DiskSpeed = fullSpeed;

  private constructor(hosts: Hosts, release: string) {
    super(hosts.paths, hosts.world);
    this.#hosts = hosts;
    this.#release = release;
  }

  /** Gives the hosts the measuring programs. All hosts must be on. */
  static async on(hosts: Hosts): Promise<InstalledCluster> {
    const release = await hosts.check(clientHost, '. /etc/os-release; echo $VERSION_CODENAME');
    const cluster = new InstalledCluster(hosts, release.trim());
    cluster.secureClients(await equip(hosts));
    return cluster;
  }

  override get cluster(): ClusterKind {
    return native;
  }

  override get agent(): undefined {
    return undefined;
  }

  override get postgres(): PostgresPlaces {
    const places = postgresPlaces(chooseRelease(this.#release, {}));
    return { ...places, data: `/var/lib/postgresql/${places.version}/pgcm` };
  }

  override status(): Promise<WorldStatus> {
    const since = new Date().toISOString();
    const hosts = Object.entries(readmeHosts).map(([name, address]): HostStatus => {
      const isOn = !this.#off.has(name);
      return {
        ...{ name, since, fenced: false, started: isOn, cable: 'plugged', power: isOn ? 'on' : 'off' },
        // The PgBouncer of an application host serves only that host.
        ...(name === clientHost ? { kind: 'app', address: '127.0.0.1' } : { kind: 'postgres', address }),
      };
    });
    const world = { name: this.paths.name, since, fencingWorks: false, fencingRefused: 0 };
    return Promise.resolve({ ...world, phase: 'ready', hosts });
  }

  override async kill(host: string): Promise<void> {
    this.#off.add(host);
    await this.#hosts.kill(host);
  }

  override async start(host: string): Promise<void> {
    if (this.#off.has(host)) await this.#hosts.start(host);
    this.#off.delete(host);
  }

  override cut(host: string): Promise<void> {
    return this.#hosts.cut(host);
  }

  override heal(host: string): Promise<void> {
    return this.#hosts.heal(host);
  }

  override setDisks(host: string, health: DiskHealth, only?: DiskName): Promise<void> {
    return this.#hosts.setDisks(host, health, only);
  }

  override pause(host: string): Promise<void> {
    return this.#hosts.pause(host);
  }

  override resume(host: string): Promise<void> {
    return this.#hosts.resume(host);
  }

  override dropPackets(host: string, percent: number): Promise<void> {
    return this.#hosts.dropPackets(host, percent);
  }

  get flushMs(): number {
    return flushMsOf(this.#speed);
  }

  get speed(): DiskSpeed {
    return this.#speed;
  }

  /** Sets the speed of the disks on all hosts. Hosts that have no losing disks yet reboot. */
  async setSpeed(speed: DiskSpeed): Promise<void> {
    await this.#hosts.useLosingDisks();
    await Promise.all(Object.keys(readmeHosts).map((host) => this.setDisks(host, speed)));
    this.#speed = speed;
  }

  /** The clients run on the application host, as in the README. */
  protected override enter(
    host: string,
    argv: readonly string[],
    options: InsideOptions,
  ): Promise<ChildProcess> {
    const inWorld = (path: string): number => Number(readFileSync(`/proc/${this.world}/root${path}`, 'utf8'));
    const container = inWorld(`${this.paths.world}/${host === 'client01' ? clientHost : host}/pid`);
    const init = inWorld(`/proc/${container}/task/${container}/children`);
    return Promise.resolve(spawnInside(this.world, init, argv, options));
  }

  override etcdctl(members: readonly HostStatus[]): readonly string[] {
    const endpoints = members.map(({ address }) => `https://${address}:2379`).join(',');
    return ['etcdctl', ...ETCD_LOGIN, `--endpoints=${endpoints}`];
  }

  override logOf(daemon: DaemonName, lines: number): readonly string[] {
    return ['journalctl', '--output=cat', `--lines=${lines}`, `--unit=pgcm-${daemon}`];
  }

  override pidOf(daemon: DaemonName): string {
    return `systemctl show --value --property=MainPID pgcm-${daemon}`;
  }

  /** What `pgcm status` still finds wrong. */
  async missing(): Promise<Missing> {
    const { status, stdout, stderr } = await this.exec(clientHost, ['pgcm', 'status']);
    return status === 0 && stdout.includes('All is well.') ? undefined : `"All is well":\n${stdout}${stderr}`;
  }
}
