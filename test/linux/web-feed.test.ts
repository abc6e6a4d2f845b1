import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { afterEach, describe, it } from 'node:test';
import { events } from '../../src/domain/events.js';
import { Feed, type FeedLimits } from '../../src/web/feed.js';
import { FakeLog } from '../fakes/log.js';
import { temporaryFile } from '../support/config.js';
import { eventually, stays } from '../support/eventually.js';

export const needsRealTime = 'the tests talk to a child process';

/** Sends its process id once, and then stays silent. */
const PROGRAM = `process.on('message', ({ marker }) => {
  require('node:fs').writeFileSync(marker, '');
  process.send(String(process.pid));
});`;

describe('the process behind the web page', () => {
  let feed: Feed, log: FakeLog, marker: string;
  let stop: () => Promise<void>;
  afterEach(() => stop());

  function start(limits: Partial<FeedLimits> = {}): void {
    const program = temporaryFile(PROGRAM);
    [log, marker] = [new FakeLog(), `${program}.started`];
    feed = new Feed({
      program,
      input: { marker },
      log,
      limits: { unread: 60_000, silent: 60_000, tick: 20, ...limits },
    });
    const stopping = new AbortController();
    const running = feed.run(stopping.signal);
    stop = () => {
      stopping.abort();
      return running;
    };
  }
  const pid = (): string | undefined => feed.read()?.text;
  async function started(not?: string): Promise<string> {
    await eventually(() => pid() !== undefined && pid() !== not);
    return pid() ?? assert.fail();
  }
  const ends = (id: string): Promise<void> => eventually(() => !existsSync(`/proc/${id}`));

  it('starts for the first viewer, serves all of them, and ends with the daemon', async () => {
    start();
    await stays(() => !existsSync(marker), 300);
    const first = await started();
    await stays(() => pid() === first, 100);
    await stop();
    await ends(first);
    assert.deepEqual(log.of(events.webPageError), []);
  });

  it('ends when nobody looks, and its last view is not shown to the next viewer', async () => {
    start({ unread: 1_000 });
    const first = await started();
    await ends(first);
    assert.equal(pid(), undefined);
    await started(first);
  });

  it('is replaced if it dies', async () => {
    start();
    const first = await started();
    process.kill(Number(first), 'SIGKILL');
    await started(first);
    assert.match(String(log.of(events.webPageError)[0]?.['error']), /exited with SIGKILL/);
  });

  it('is ended if it hangs', async () => {
    start({ silent: 200 });
    feed.read();
    await eventually(() => log.of(events.webPageError).length > 0);
    assert.match(String(log.of(events.webPageError)[0]?.['error']), /hangs/);
  });
});
