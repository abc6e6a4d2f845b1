import { hostname } from 'node:os';
import { basename, join, resolve } from 'node:path';
import { PgcmError } from '../../domain/errors.js';
import type { FormerManager, ManagerHost, ManagerLaunch } from '../../domain/move/former-manager.js';
import { patroniFacts, translate, withoutPatroniLines } from './translation.js';

/**
 * Uses Patroni's own library, as patronictl does. So pgcm needs no address or password of the DCS, whichever it is.
 * patronictl itself cannot pause or resume a cluster in which no Patroni runs.
 */
const SCRIPT = `
import json, os, sys
request = json.load(sys.stdin)
os.chdir(request['folder'])
os.environ.update(request['environment'])
with open(request['configFile']):
    pass
from patroni.config import Config
from patroni.dcs import get_dcs
config = Config(request['configFile'], validator=None)
dcs = get_dcs(dict(config.copy(), patronictl=True))
cluster = dcs.get_cluster()
shared = dict(cluster.config.data) if cluster.config else {}
action = request['action']
if action == 'look':
    for section in (config._local_configuration.get('postgresql'), shared.get('postgresql')):
        if section and section.get('bin_dir'):
            section['bin_dir'] = os.path.realpath(section['bin_dir'])
    json.dump({
        'local': config._local_configuration, 'shared': shared, 'system': cluster.initialize,
        'leader': cluster.leader.name if cluster.leader else None, 'isSwitching': bool(cluster.failover),
        'members': [{'name': one.name, 'data': one.data} for one in cluster.members],
    }, sys.stdout, default=str)
elif action == 'forget':
    if cluster.sync and cluster.sync.leader and not dcs.delete_sync_state(cluster.sync[0]):
        sys.exit('the key sync was not deleted. Run this command again')
elif not cluster.config:
    sys.exit('the DCS has no configuration for this cluster')
elif bool(shared.pop('pause', None)) != (action == 'pause'):
    if action == 'pause':
        shared['pause'] = True
    if not dcs.set_config_value(json.dumps(shared, separators=(',', ':')), cluster.config[0]):
        # Another host may have made the same change.
        now = dcs.get_cluster().config
        if not now or bool(now.data.get('pause')) != (action == 'pause'):
            sys.exit('the configuration in the DCS was not changed. Run this command again')
sys.stdout.flush()
os._exit(0)
`;

const TASKS = {
  look: "reading Patroni's configuration and its DCS",
  pause: 'pausing Patroni',
  resume: 'resuming Patroni',
  forget: "deleting Patroni's list of synchronous standbys",
};

function ask(host: ManagerHost, launch: ManagerLaunch, action: keyof typeof TASKS): Promise<string> {
  const input = JSON.stringify({ ...launch, action });
  return host.run(launch.program, ['-c', SCRIPT], {
    as: 'postgres',
    input,
    what: `${TASKS[action]} on ${hostname()}`,
  });
}

export const formerPatroni: FormerManager = {
  name: 'Patroni',
  programs: ['patroni', 'patroni.py'],
  page: 'docs/move-in.md',
  overwrites:
    'Patroni writes postgresql.conf anew, and pg_hba.conf if its configuration has pg_hba. What you have changed there since the move is then gone.',
  isConnected: "EXISTS (SELECT FROM pg_stat_activity WHERE application_name LIKE 'Patroni%')",

  launchOf({ pid, words, environment, folder }) {
    const [program = '', last = ''] = [words[0], words.at(-1)];
    if (!/^python[\d.]*$/.test(basename(program)) || !/\.ya?ml$/.test(last)) {
      throw new PgcmError(
        'refused',
        `process ${pid} on ${hostname()} is not started as "patroni FILE.yml". pgcm can set only one such file aside. ` +
          'Put the configuration into one, pause the cluster, and restart Patroni',
      );
    }
    const own = [...environment].filter(([name]) => name.startsWith('PATRONI_'));
    return { program, configFile: resolve(folder, last), folder, environment: Object.fromEntries(own) };
  },

  async look(host, launch) {
    return translate(patroniFacts.parse(JSON.parse(await ask(host, launch, 'look'))));
  },

  async setPaused(host, launch, isPaused) {
    await ask(host, launch, isPaused ? 'pause' : 'resume');
  },

  // Patroni saves this file after the iteration of its loop in which it has read the change.
  async hasSeenPause(host, dataDirectory) {
    return /"pause": *true/.test((await host.read(join(dataDirectory, 'patroni.dynamic.json'))) ?? '');
  },

  async forgetStandbys(host, launch) {
    await ask(host, launch, 'forget');
  },

  withoutOwnLines: withoutPatroniLines,
};
