import { httpServer } from '../../src/adapters/telemetry/http-server.js';
import { viewText } from '../../src/web/conceal.js';
import { webPages, type WebPageOptions } from '../../src/web/routes.js';
import type { PageView } from '../../src/web/view.js';
import { FakeLog } from '../fakes/log.js';

export interface PageServer {
  readonly port: number;
  readonly url: string;
  stop(): Promise<void>;
}

/** Serves the web page on loopback, with the views of a test. */
export async function servePage(
  view: () => PageView | undefined,
  options: Partial<WebPageOptions> = {},
): Promise<PageServer> {
  const feed: WebPageOptions['feed'] = {
    read() {
      const newest = view();
      return newest && { text: viewText(newest), age: Date.now() - newest.now };
    },
  };
  const pages = new Map(webPages({ feed, build: 'one', hosts: [], ...options }));
  const server = httpServer({ address: 'test', host: '127.0.0.1', port: 0, pages, log: new FakeLog() });
  const stopping = new AbortController();
  const running = server.run(stopping.signal);
  const port = await server.listening;
  const stop = (): Promise<void> => {
    stopping.abort();
    return running;
  };
  return { port, url: `http://127.0.0.1:${port}/`, stop };
}
