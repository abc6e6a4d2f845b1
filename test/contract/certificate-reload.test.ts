import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { it } from 'node:test';
import { events } from '../../src/domain/events.js';
import { Certificates } from '../../src/util/crypto/certificates.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { makeCertificates } from './certificates.js';

it('if the CA file is truncated while pgcm runs, pgcm logs a warning and keeps the old CA', async () => {
  const files = await makeCertificates();
  const good = readFileSync(files.ca);
  const log = new FakeLog();
  const stop = new AbortController();
  const loaded = await Certificates.open('etcd-tls-*', { ca: files.ca, cert: '', key: '' }, log, 10);
  const running = loaded.run(stop.signal);
  try {
    writeFileSync(files.ca, good.subarray(0, 100));
    await eventually(() => log.lines.length > 0);
    assert.equal(log.lines[0]?.event, events.certificatesError);
    assert.deepEqual(loaded.ca, good);
  } finally {
    stop.abort();
    await running;
    await files.remove();
  }
});
