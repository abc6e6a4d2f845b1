/** A table as it was at the time of a change. pgoutput describes each before its first change, and after each migration. */
export interface SentTable {
  readonly transaction: string;
  readonly oid: number;
  readonly schema: string;
  readonly relation: string;
  readonly columns: readonly string[];
}

/** Reads the message Relation of PostgreSQL's logical replication protocol, version 1. */
export function parseRelation(transaction: string, message: Buffer): SentTable {
  let at = 5;
  const text = (bytesBefore: number, bytesAfter: number): string => {
    const start = at + bytesBefore;
    const end = message.indexOf(0, start);
    at = end + 1 + bytesAfter;
    return message.toString('utf8', start, end);
  };
  const [schema, relation] = [text(0, 0), text(0, 3)];
  const columns = Array.from({ length: message.readUInt16BE(at - 2) }, () => text(1, 8));
  return { transaction, oid: message.readUInt32BE(1), schema, relation, columns };
}
