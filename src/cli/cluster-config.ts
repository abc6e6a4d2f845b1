import { clusterConfig } from '../cluster/registry.js';
import type { Command } from './context.js';

export const run: Command<'cluster-config'> = async ({ config, signal, stdout }) => {
  stdout.write(await clusterConfig(config, signal));
  return 0;
};
