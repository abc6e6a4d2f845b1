// A reporter for node:test. One failure kills a mutant, so the other tests need not run.
import { writeSync } from 'node:fs';
import type { TestEvent } from 'node:test/reporters';

export default async function* firstFailure(events: AsyncIterable<TestEvent>): AsyncGenerator<string> {
  yield '';
  for await (const event of events) {
    if (event.type !== 'test:fail') continue;
    writeSync(process.stderr.fd, `${event.data.name}: ${event.data.details.error.message}\n`);
    process.exit(1);
  }
}
