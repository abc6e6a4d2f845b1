import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';

export interface Message {
  readonly text: string;
  readonly event: string;
  readonly severity: string;
  readonly host: string;
  readonly findings: readonly { readonly kind: string; readonly subject: string }[];
}

export const tells = (messages: readonly Message[], event: string, kind?: string): boolean =>
  messages.some(
    (one) => one.event === event && (kind === undefined || one.findings.some((found) => found.kind === kind)),
  );

/** A webhook on loopback. */
export class Receiver {
  answer: number | 'hangs' = 200;
  readonly messages: Message[] = [];
  beats = 0;
  readonly #server = createServer((request, response) => {
    void text(request).then((body) => {
      if (this.answer === 'hangs') return;
      if (this.answer === 200 && request.method === 'GET') this.beats += 1;
      else if (this.answer === 200) this.messages.push(JSON.parse(body) as Message);
      response.writeHead(this.answer, { location: request.url }).end(request.url);
    });
  });

  /** @returns the URL */
  async start(): Promise<string> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}/hunter2`;
  }

  stop(): void {
    this.#server.close().closeAllConnections();
  }
}
