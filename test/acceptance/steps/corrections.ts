/** "Correct a mistake" in docs/install.md, on hosts whose setup is complete. */
import assert from 'node:assert/strict';
import type { Hosts } from '../../../playground/hosts/hosts.js';
import { tokensIn } from '../../../playground/hosts/installed.js';
import { commandsOf, inlineCommandOf } from '../../support/manual.js';
import { untilWell } from '../installed-cluster.js';
import { whileWriting } from '../journey.js';
import { addInstalledHost } from '../readme-disks.js';
import { AS_APP, roles } from '../recovery.js';
import { run } from './how-to.js';

const [PAGE, HEADING] = ['docs/install.md', 'Correct a mistake'];
const command = (pattern: RegExp): string => inlineCommandOf(PAGE, HEADING, pattern);

export async function renameMember(hosts: Hosts): Promise<void> {
  const { primary, sync } = await roles(hosts);
  await whileWriting(hosts, async () => {
    await run(hosts, sync, [command(/^pgcm leave/)]);
    const join = (await run(hosts, primary, ['pgcm token'])).trim();
    await run(hosts, sync, [`${join} --member-name renamed`]);
    const status = await untilWell(hosts, primary);
    assert.match(status, /^renamed +\S+ +standby/m);
    assert.doesNotMatch(status, new RegExp(`^${sync} `, 'm'));
  });
}

export async function correctOnlyHost(hosts: Hosts): Promise<void> {
  await Promise.all([
    addInstalledHost(hosts, 'only', '10.0.0.8'),
    addInstalledHost(hosts, 'second', '10.0.0.9'),
  ]);
  await run(hosts, 'only', [
    'pgcm init',
    `${AS_APP} -c 'create table kept as select 7'`,
    command(/^pgcm leave/),
  ]);
  const listed = await run(hosts, 'only', ['pg_lsclusters --no-header']);
  const [VERSION = '', NAME = '', , , , OLD = ''] = listed.split(/ +/);
  const { database } = tokensIn(await run(hosts, 'only', commandsOf(PAGE, HEADING, { VERSION, NAME, OLD })));
  await run(hosts, 'second', [`pgcm join only --token ${database}`]);
  const query = `${AS_APP} -c 'select *, inet_server_port() from kept'`;
  for (const host of ['only', 'second'])
    assert.equal(await run(hosts, host, ['test -e /srv/pgcm/data/PG_VERSION', query]), '7|5433\n');
  for (const host of ['only', 'second']) await hosts.kill(host);
}
