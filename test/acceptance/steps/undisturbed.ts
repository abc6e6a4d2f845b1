/** What all planned work must keep. */
import assert from 'node:assert/strict';
import type { Hosts } from '../../../playground/hosts/hosts.js';
import { untilWell, type Writers } from '../installed-cluster.js';
import { whileWriting } from '../journey.js';
import { Readers } from '../readers.js';

/** Runs `work` while clients write and read. None may see an error, and there may be no failover. */
export async function undisturbed(hosts: Hosts, work: (writers: Writers) => Promise<void>): Promise<void> {
  const began = new Date().toISOString();
  await whileWriting(hosts, async (writers) => {
    const readers = new Readers(hosts);
    await work(writers);
    await untilWell(hosts, 'app1');
    await readers.stopAndCheck(NEW_ROWS);
  });
  assert.doesNotMatch(await historySince(hosts, began), /has replaced/);
}

/** Even the shortest step lasts for so many. */
const NEW_ROWS = 25;

export async function historySince(hosts: Hosts, time: string): Promise<string> {
  // Each entry begins with its time.
  const entries = (await hosts.check('pg02', 'pgcm history')).split(/^(?=\d{4}-)/m);
  return entries.filter((entry) => entry > time).join('');
}
