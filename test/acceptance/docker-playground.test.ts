// Runs the commands of docker/README.md in a virtual machine with Docker, which has no network.
import assert from 'node:assert/strict';
import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, it } from 'node:test';
import { runChecked } from '../../playground/exec.js';
import { dockerGuest } from '../../playground/hosts/guests.js';
import { Machine } from '../../playground/hosts/machine.js';
import { repository } from '../../playground/paths.js';
import { commandsOf, textOf } from '../support/manual.js';

export const needsMachineAlone = 'the emulation needs all the processor time that it can get';

const LOGS = `journalctl --unit docker | tail; for host in $(docker ps --all --format '{{.Names}}'); do
  echo "=== $host"; docker logs $host; docker inspect --format '{{json .State}}' $host
  docker exec $host sh -c 'tail -n 2000 /var/log/node/* /var/log/corosync/* /var/log/pacemaker/*.log /var/log/postgresql/*'
done`;

let machine: Machine;

before(async () => {
  await using work = await mkdtempDisposable(join(tmpdir(), 'pgcm-docker-'));
  const checkout = join(work.path, 'checkout.tar');
  const { files } = JSON.parse(textOf('package.json')) as { readonly files: readonly string[] };
  await runChecked('tar', ['-C', repository, '-cf', checkout, 'docker', 'package.json', ...files], { timeoutMs: 60_000 }); // oxfmt-ignore
  machine = await Machine.create(dockerGuest, { 'srv/checkout.tar': checkout });
  await machine.start();
  const base = /^ARG BASE=(.*)/m.exec(textOf('docker/Dockerfile'))?.[1];
  await machine.check(`cd /srv && tar -xf checkout.tar && docker import base.tar ${base}`);
});
after(() => machine.end('docker-playground', LOGS));

it('the commands build the image, start a cluster, write before and after a switchover, and clean up', async (t) => {
  const outputs = new Map<string, string>();
  // This machine has already installed the libraries and compiled the code.
  for (const command of commandsOf('docker/README.md', 'Run a switchover').filter(
    (one) => !one.startsWith('npm '),
  )) {
    const began = performance.now();
    outputs.set(command, await machine.check(`cd /srv && ${command}`));
    t.diagnostic(`${command} (${Math.round((performance.now() - began) / 1000)} s)\n${outputs.get(command)}`);
  }
  const outputOf = (words: string): string =>
    [...outputs].find(([command]) => command.includes(words))?.[1] ?? '';
  const [first] = /(?<=Promoted: \[ pg0)\d/.exec(outputOf('crm_mon')) ?? [];
  const [second] = /(?<=the primary is pg0)\d/.exec(outputOf('pgcm failover')) ?? [];
  assert.notEqual(first, second);
  assert.deepEqual(outputOf("TABLE visits'").match(/10\.78\.0\.\d+/g), [
    `10.78.0.1${first}`,
    `10.78.0.1${second}`,
  ]);
  assert.equal(await machine.check('docker ps --all --quiet; docker volume ls --quiet'), '');
});
