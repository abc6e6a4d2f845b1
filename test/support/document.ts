import type { JsonRecord } from '../../src/adapters/etcd/stores/json-record.js';

/** Validates the JSON output of a pgcm command against the schema in `record`, and returns the parsed JSON. */
export function readDocument<Json>(record: JsonRecord<unknown, Json>, text: string): Json {
  record.parse(Buffer.from(text), 'stdout');
  return JSON.parse(text) as Json;
}
