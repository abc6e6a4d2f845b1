/** A webhook on the application host of an installed cluster. */
import type { Hosts } from '../../playground/hosts/hosts.js';
import { readmeHosts } from '../../playground/hosts/installed.js';
import type { Message } from '../support/receiver.js';

const PROGRAM = `require('http').createServer(async (request, response) => {
  require('fs').appendFileSync('/run/heard', (await require('stream/consumers').text(request)) + '\\n');
  response.end();
}).listen(9000, () => require('fs').writeFileSync('/run/heard', ''))`;

export const RECEIVER_URL = `http://${readmeHosts.app1}:9000/hunter2`;

export async function startReceiver(hosts: Hosts): Promise<void> {
  const start = 'cat >/run/receiver.cjs && systemd-run /usr/lib/pgcm/bin/node /run/receiver.cjs';
  await hosts.check('app1', `${start} && until test -e /run/heard; do sleep 0.2; done`, { input: PROGRAM });
}

export async function heard(hosts: Hosts): Promise<readonly Message[]> {
  const lines = (await hosts.check('app1', 'cat /run/heard')).split('\n').slice(0, -1);
  return lines.map((line) => JSON.parse(line) as Message);
}
