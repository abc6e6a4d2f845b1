import { choice, integer } from '../kinds.js';
import { network } from '../network-kinds.js';
import { option, optionalSet } from './declare.js';

/** The options of `pgcm database`. */
export const databaseOptions = {
  network: optionalSet(network(), {
    commands: ['database'],
    explain:
      "Admits the database's roles only from these networks and from the cluster's own hosts, over TLS. It replaces " +
      'the networks that the database has. It counts only as a flag.',
  }),
  'pool-mode': option({
    kind: choice('session', 'transaction'),
    default: 'session',
    commands: ['database'],
    explain:
      'With transaction, the clients of the database share a few connections to PostgreSQL, and lose their settings ' +
      'after each transaction. It counts only as a flag.',
  }),
  'pool-size': option({
    kind: integer(0, 5_000),
    default: 0,
    commands: ['database'],
    explain:
      'With transaction pooling: the most connections to PostgreSQL for each role of the database, on each host. ' +
      '0 leaves the size as it is. It counts only as a flag.',
  }),
} as const;
