import { mkdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { messageOf, PlaygroundError } from '../errors.js';
import { runChecked } from '../exec.js';
import { baseOf } from '../layer.js';
import { script } from '../paths.js';
import type { WorldStatus } from '../protocol.js';
import type { WorldConfig } from '../world-config.js';
import { Host } from './host.js';
import { makeSwitch } from './links.js';
import { PowerSwitch } from './power.js';

/**
 * All hosts of a playground, and what they share: the network, a simulated power switch for fencing, and the "layer" (a
 * folder with the installed Debian packages). The playground has its own Linux namespaces, and each host has further
 * namespaces inside them. This class runs in the playground's namespaces.
 */
export class World {
  readonly power: PowerSwitch;
  private readonly hosts: ReadonlyMap<string, Host>;
  private phase: Pick<WorldStatus, 'phase' | 'error'> = { phase: 'preparing' };

  constructor(private readonly config: WorldConfig) {
    this.hosts = new Map(config.hosts.map((plan) => [plan.name, new Host(plan, config)]));
    this.power = new PowerSwitch(this.hosts);
  }

  /**
   * Creates the disks, the network and the power switch, and powers on every host. If a step fails, status() reports
   * the reason.
   */
  async prepare(): Promise<void> {
    try {
      await this.mountDisks();
      await makeSwitch();
      await this.power.listen(this.config.powerSocket);
      await Promise.all([...this.hosts.values()].map((host) => host.start()));
      this.phase = { phase: 'ready' };
    } catch (error) {
      this.phase = { phase: 'failed', error: messageOf(error) };
      throw error;
    }
  }

  host(name: string): Host {
    const host = this.hosts.get(name);
    if (host === undefined) {
      throw new PlaygroundError(
        `there is no host '${name}'. The hosts of this playground are: ${[...this.hosts.keys()].join(', ')}`,
      );
    }
    return host;
  }

  status(): WorldStatus {
    return {
      name: this.config.name,
      since: this.config.since,
      ...this.phase,
      fencingWorks: this.power.works,
      fencingRefused: this.power.refused,
      hosts: [...this.hosts.values()].map((host) => host.status()),
    };
  }

  private async mountDisks(): Promise<void> {
    const { world, layer, layerWork, powerSocket, realDisk } = this.config;
    if (realDisk === undefined) await this.mount('tmpfs', 'mode=0755', world);
    else await runChecked('sh', [script('real-disk.sh'), realDisk, world], { timeoutMs: 60_000 });
    const layerRoot = join(world, 'layer');
    for (const folder of [layerRoot, dirname(powerSocket)]) mkdirSync(folder);
    // This overlay puts the layer on top of a base file system. The layer is the upperdir, although nothing writes to
    // it. It cannot be a second lowerdir: the base may be `/`, which contains the layer's folder, and the kernel
    // refuses nested lowerdirs. `index=off` lets several playgrounds mount the same upperdir.
    const options = `lowerdir=${baseOf(layer)},upperdir=${join(layer, 'upper')},workdir=${layerWork},index=off`;
    await this.mount('overlay', options, layerRoot);
    for (const host of this.hosts.values()) await host.makeDisk(layerRoot);
  }

  private async mount(type: string, options: string, target: string): Promise<void> {
    await runChecked('mount', ['-t', type, '-o', options, 'playground', target], { timeoutMs: 10_000 });
  }
}
