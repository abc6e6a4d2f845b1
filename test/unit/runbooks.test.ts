import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { describe, it } from 'node:test';
import { packageFile } from '../../src/util/files/package-root.js';
import { anchorsIn, headingsIn, sectionOf, textOf } from '../support/manual.js';
import { Runbook } from '../support/runbook.js';

const PAGE = 'docs/troubleshooting.md';

/** Alert rules and bookmarks of earlier releases lead to these. */
const RELEASED_ANCHORS = `
  fix-a-problem the-primary-is-lost after-a-failover paused-hosts-cause-failovers a-machine-was-copied
  a-host-answers-slowly two-primaries a-member-does-not-work a-query-blocks-a-standby
  a-failover-might-not-work when-commits-wait logins-fail files-in-devshm-are-removed
  the-primary-cannot-serve wal-fills-the-disk transaction-ids-run-out no-connection-is-free backups-fail
  a-bad-page if-no-member-has-the-good-page the-settings-differ a-proxy-does-not-follow-the-primary
  a-daemon-is-down-or-cut-off a-certificate-expires an-update-is-not-in-effect the-sort-order-differs
  the-record-of-who-may-be-promoted-is-lost all-members-that-may-be-promoted-are-lost etcd-is-full
  etcd-was-restored-from-a-backup an-operation-is-stuck a-major-upgrade-has-failed a-switchover-has-failed
  a-failover-command-died report-a-bug`;

describe('the troubleshooting page', () => {
  const runbooks = headingsIn(textOf(PAGE)).filter((one) => sectionOf(PAGE, one).includes('**Check:**'));

  it('keeps every anchor that a release has had', () => {
    const anchors = anchorsIn(textOf(PAGE));
    const lost = RELEASED_ANCHORS.trim()
      .split(/\s+/)
      .filter((one) => !anchors.includes(one));
    assert.deepEqual(lost, []);
  });

  it('has a test for each runbook, and a last step that always matches', () => {
    const tests = textOf('test/acceptance/steps/runbooks.ts') + textOf('test/contract/native-advice.test.ts');
    const followed = new Set(tests.match(/(?<=new Runbook\(')[^']+/g));
    assert.deepEqual([...followed].sort(), [...runbooks].sort());
    for (const heading of runbooks) {
      const { steps } = new Runbook(heading);
      assert.equal(
        steps.findIndex(({ signs }) => signs.length === 0),
        steps.length - 1,
        heading,
      );
    }
  });

  it('chooses its steps by words that pgcm can print', () => {
    const files = readdirSync(packageFile('src'), { recursive: true }) as string[];
    const source = files
      .filter((name) => name.endsWith('.ts'))
      .map((name) => textOf(`src/${name}`))
      .join();
    const signs = runbooks.flatMap((heading) => new Runbook(heading).steps.flatMap((step) => step.signs));
    assert.deepEqual(
      signs.filter((sign) => !source.includes(sign)),
      [],
    );
  });

  it('shows examples in which hosts and numbers may vary, but no word', () => {
    const book = new Runbook('A disk is nearly full');
    const [, status = ''] = /```text\n([^]*?)```/.exec(sectionOf(PAGE, book.heading)) ?? [];
    assert.equal(book.missingIn(status.replace(/pg0\d/g, 'pg07').replace(/\d+ MB/g, '1.5 GB')), undefined);
    assert.match(book.missingIn(status.replace('nearly', 'almost')) ?? '', /nearly full/);
  });
});
