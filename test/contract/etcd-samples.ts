import type { TestContext } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import type { ListedMember, MemberReport } from '../../src/domain/cluster/coordination.js';
import type { Entitlement } from '../../src/domain/replication/entitlement.js';
import type { Service } from '../../src/util/tasks/service-group.js';

export const followed = { pollInterval: 60_000, getTimeout: 5_000 };

export const firstRecord: Entitlement = {
  ...{ system: '7', counter: 1, primary: 'pg01', timeline: 1, claim: undefined, highest: 1 },
  entitled: new Map([['pg01', 1n]]),
};

export const standbyReport: MemberReport = {
  ...{ name: 'pg02', state: 'standby', primaryOf: 0, streams: true, record: 1 },
  ...{ position: 0n, asks: 0, answers: 0, doing: '' },
};

export function listed(name: string): ListedMember {
  return {
    name,
    host: `host-${name}`,
    address: parseAddress('10.77.0.11'),
    port: 5432,
    api: '10.77.0.11:8080',
  };
}

/** Runs a service until the test ends. */
export function running<S extends Service>(test: TestContext, service: S): S {
  const stop = new AbortController();
  const ended = service.run(stop.signal);
  test.after(async () => {
    stop.abort();
    await ended;
  });
  return service;
}
