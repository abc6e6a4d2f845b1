// Reads and searches the built manual. It runs in the playground's root file system, which has Chromium.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { extname } from 'node:path';
import { packageFile } from '../../src/util/files/package-root.js';
import { NARROW, startBrowser, Tab } from '../contract/browser.js';

const PREFIX = '/some/prefix/';
const types: Readonly<Record<string, string>> = {
  '.html': 'text/html',
  '.css': 'text/css',
  '.js': 'text/javascript',
};

const server = createServer((request, response) => {
  const { pathname } = new URL(request.url ?? '', 'http://localhost');
  const name = pathname.slice(PREFIX.length) || 'index.html';
  readFile(packageFile('dist', 'manual', name)).then(
    (body) =>
      response.setHeader('content-type', types[extname(name)] ?? 'application/octet-stream').end(body),
    () => response.writeHead(404).end(),
  );
}).listen(0, '127.0.0.1');
await once(server, 'listening');
const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}${PREFIX}`;

async function read(tab: Tab, screen: string): Promise<void> {
  const { page } = tab;
  const look = async (name: string): Promise<void> => {
    await tab.photograph(`manual-${name}-${screen}`, { fullPage: false });
    assert.equal(await tab.overflow(), 0, `${name} does not fit the ${screen} screen`);
  };
  page.setDefaultTimeout(30_000);
  await look('front');
  await page.getByRole('banner').getByRole('link', { name: 'All pages' }).click();
  await page.waitForURL(`${url}docs/index.html`);
  await page.locator('pagefind-modal-trigger button').click();
  await page.getByRole('dialog').locator('input').fill('split brain');
  const result = page.getByRole('dialog').getByRole('link', { name: /How split brain is prevented/ });
  await result.waitFor();
  await look('search');
  await result.click();
  await page.waitForURL(`${url}docs/high-availability.html#how-split-brain-is-prevented-without-fencing`);
  await page.evaluate("document.querySelector('.table').scrollIntoView()");
  await look('guarantees');
  await page.goto(`${url}docs/reference/options.html`);
  await page.evaluate("document.querySelectorAll('.table')[3].scrollIntoView()");
  await look('options');
  assert.deepEqual(tab.complaints, []);
}

const browser = await startBrowser();
try {
  await read(await Tab.open(browser, url, { viewport: { width: 1_440, height: 900 } }), 'wide');
  await read(await Tab.open(browser, url, NARROW), 'narrow');
} finally {
  await browser.close();
  server.close();
}
