import type { JsonRecord } from '../../src/etcd/stores/json-record.js';

/** Checks that the JSON document of a command matches its schema. @returns the result of JSON.parse */
export function readDocument<Json>(record: JsonRecord<unknown, Json>, text: string): Json {
  record.parse(Buffer.from(text), 'stdout');
  return JSON.parse(text) as Json;
}
