import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { it } from 'node:test';
import { callWebhook } from '../../src/adapters/telemetry/webhook.js';
import { makeCertificates } from '../contract/certificates.js';

it('a webhook has arrived only if a receiver that the host trusts has taken it', async (t) => {
  const files = await makeCertificates();
  const tls = { cert: readFileSync(files.serverCert), key: readFileSync(files.serverKey) };
  const server = createServer(tls, (request, response) => {
    const [, status, text] = decodeURI(request.url ?? '').split('/');
    if (status !== 'hangs') response.writeHead(Number(status)).end(text);
  });
  t.after(() => files.remove().finally(() => server.close()));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  const call = (path: string, limit?: number) =>
    callWebhook(`https://127.0.0.1:${port}/${path}`, '{}', t.signal, limit);

  await assert.rejects(call('200'), /does not trust.*update-ca-certificates/);
  process.env['SSL_CERT_FILE'] = files.ca;
  for (const path of ['200/ok', '202', '204']) await call(path);
  await assert.rejects(call('200/OK (not found)'), /does not know this URL/);
  await assert.rejects(call('400'), { code: 'refused' });
  await assert.rejects(call('429'), { code: 'unavailable' });
  await assert.rejects(call('hangs', 200), /did not answer within/);
});
