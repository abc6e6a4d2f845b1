import { readFile } from 'node:fs/promises';
import { quote } from '../domain/address.js';
import { plain, type Page, type Reply } from '../adapters/telemetry/http-server.js';
import { packageFile } from '../util/files/package-root.js';
import { hostOf, isKnownHost } from './access.js';
import type { Feed } from './feed.js';

export interface WebPageOptions {
  readonly feed: Pick<Feed, 'read'>;
  readonly build: string;
  /** The names of this host, besides `localhost`. */
  readonly hosts: readonly string[];
}

const FILES = [
  ['/', 'index.html', 'text/html'],
  ['/page/main.js', 'main.js', 'text/javascript'],
  ['/page/main.css', 'main.css', 'text/css'],
  ['/page/icon.svg', 'icon.svg', 'image/svg+xml'],
] as const;

/** Even if a text should ever become markup, the browser runs no script from it, and loads nothing from elsewhere. */
const HEADERS = {
  'content-security-policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
  'cross-origin-resource-policy': 'same-origin',
  'referrer-policy': 'no-referrer',
  'x-content-type-options': 'nosniff',
};

const READ_TIMEOUT = 10_000;

/** The paths of the web page. */
export function webPages(options: WebPageOptions): readonly (readonly [path: string, page: Page])[] {
  const { feed, build, hosts } = options;
  const state: Page = () => {
    const { text: view, age = 0 } = feed.read() ?? {};
    // The view is JSON already, so one more viewer costs next to nothing.
    const body = `{"build":${JSON.stringify(build)},"age":${Math.round(age)}${view === undefined ? '' : `,"view":${view}`}}`;
    return { status: 200, type: 'application/json', body };
  };
  const guarded =
    (page: Page): Page =>
    async (query, caller) => {
      const reply = isKnownHost(hostOf(caller), hosts)
        ? await page(query, caller)
        : refusal(caller.headers.host);
      return { ...reply, headers: HEADERS };
    };
  return [
    ...FILES.map(([path, name, type]) => [path, guarded(() => file(name, type))] as const),
    ['/page/state', guarded(state)],
  ];
}

async function file(name: string, type: string): Promise<Reply> {
  const path = packageFile('dist', 'pgcm', 'web', name);
  const body = await readFile(path, { encoding: 'utf8', signal: AbortSignal.timeout(READ_TIMEOUT) });
  return { status: 200, type: `${type}; charset=utf-8`, body };
}

function refusal(host = ''): Reply {
  return plain(
    421,
    `pgcm does not show its page under the name ${quote(host)}. Use the IP address of this host, or add the name to ` +
      'the option web-page-hosts, and run: systemctl restart pgcm-supervise',
  );
}
