import type { Command } from './context.js';
import { coordinationStore, openEtcd } from './parts.js';

export const run: Command<'maintenance'> = async ({ config, log, signal, stdout }) => {
  const etcd = await openEtcd(config, log);
  try {
    const store = coordinationStore(etcd, config, log);
    const mode = config['maintenance-mode'];
    if (mode !== 'show') await store.setMaintenance(mode === 'on', signal);
    const { maintenance } = await store.read(signal);
    stdout.write(
      maintenance
        ? 'maintenance is on: pgcm does not start, stop or promote PostgreSQL. To end maintenance, run: pgcm maintenance off\n'
        : 'maintenance is off: pgcm runs PostgreSQL\n',
    );
    return 0;
  } finally {
    etcd.close();
  }
};
