import { clusterConfig } from '../../managers/registry.js';
import type { Command } from '../context.js';

export const run: Command<'cluster-config'> = async ({
  config,
  flags = new Set<string>(),
  signal,
  stdout,
}) => {
  stdout.write(await clusterConfig(config, flags, signal));
  return 0;
};
