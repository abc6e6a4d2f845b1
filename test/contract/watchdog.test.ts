import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { sdNotify } from '../../src/util/sd-notify.js';
import { eventually } from '../support/eventually.js';

/** Prints the datagrams that systemd would get. */
const LISTENER = String.raw`
  use Socket;
  $| = 1;
  socket(S, AF_UNIX, SOCK_DGRAM, 0) and bind(S, pack_sockaddr_un($ARGV[0])) or die $!;
  print "\n";
  print "$text\n" while defined recv(S, $text, 999, 0);`;

for (const perl of ['perl', 'false', undefined]) {
  it(`the watchdog hears from a daemon whose perl is ${perl ?? 'missing'}`, async (test) => {
    const folder = mkdtempSync(join(tmpdir(), 'pgcm-watchdog-'));
    const env = { NOTIFY_SOCKET: join(folder, 'socket'), WATCHDOG_USEC: '300000', PATH: folder };
    const [listener, life] = [
      spawn('/usr/bin/perl', ['-e', LISTENER, env.NOTIFY_SOCKET]),
      new AbortController(),
    ];
    test.after(() => {
      life.abort();
      listener.kill();
      rmSync(folder, { recursive: true });
    });
    let heard = '';
    await once(
      listener.stdout.setEncoding('utf8').on('data', (text: string) => (heard += text)),
      'data',
    );
    const counting = `#!/bin/sh\necho "$1" >>${folder}/starts\nexec /bin/systemd-notify "$@"\n`;
    writeFileSync(join(folder, 'systemd-notify'), counting, { mode: 0o755 });
    if (perl !== undefined) symlinkSync(`/usr/bin/${perl}`, join(folder, 'perl'));
    Object.assign(process.env, env);

    const running = sdNotify(env, assert.ifError)?.run(life.signal);
    await eventually(() => heard.split('\nWATCHDOG=1\nWATCHDOG_USEC=300000\n').length > 3);
    life.abort();
    await running;
    assert.equal(readFileSync(join(folder, 'starts'), 'utf8').includes('WATCHDOG'), perl !== 'perl');
  });
}
