import { realpath } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { ConfigOf } from '../config/options.js';
import {
  describeClient,
  UNSAVED,
  type ClientWay,
  type Failure,
  type MemberTrials,
  type ProxyTrials,
  type Trial,
} from '../domain/checks/rehearsal.js';
import type { Milliseconds } from '../domain/time.js';
import type { Etcd } from '../adapters/etcd/client/client.js';
import { countProxies, proxyFailures } from '../adapters/etcd/stores/cluster/proxy-registry.js';
import { tryEtcdLinks, tryOtherEtcd } from '../adapters/etcd/voters.js';
import { lostFiles } from '../adapters/pgbouncer/client-ways.js';
import type { PgBouncer } from '../adapters/pgbouncer/console.js';
import { withConnection } from '../adapters/postgres/client/connection.js';
import type { PostgresTls } from '../adapters/postgres/client/login.js';
import { readLoginRules } from '../adapters/postgres/rehearsal/login-rules.js';
import { Knocker } from '../adapters/postgres/rehearsal/knock.js';
import { LocalTrials } from '../adapters/postgres/rehearsal/local.js';
import { tryReplication } from '../adapters/postgres/rehearsal/replication.js';
import { trialOf } from '../adapters/postgres/rehearsal/trial.js';
import type { ServerOptions } from '../adapters/postgres/options.js';
import { whyNotWritable } from '../util/files/can-write.js';
import type { Pem } from '../util/crypto/certificates.js';

/** Connects the rehearsal to the real programs. */

const LOGIN_LIMIT: Milliseconds = 3_000;

type ProxyConfig = Pick<
  ConfigOf<'proxy'>,
  'probe-port' | 'probe-user' | 'probe-database' | 'probe-password' | 'pgbouncer-config-file'
>;

/**
 * @param bouncers the pooled PgBouncers, and the one of the session endpoint
 * @param onLogin called when the role of the proxy has logged in to a member
 */
export function proxyTrials(
  config: ProxyConfig,
  etcd: Etcd,
  bouncers: readonly Pick<PgBouncer, 'ways' | 'loader' | 'waker' | 'waitLimits'>[],
  tls: PostgresTls | undefined,
  onLogin?: (address: string) => void,
): ProxyTrials {
  const { 'probe-port': port, 'probe-user': user, 'probe-database': database } = config;
  const role = { port, user, database, password: config['probe-password'], tls, mayBePooled: true };
  const knocker = new Knocker();
  const login = (address: string, signal: AbortSignal): Promise<Trial> =>
    withConnection({ ...role, socketDir: address, timeout: Infinity }, LOGIN_LIMIT, signal, (connection) =>
      connection.query('SELECT 1'),
    ).then(
      () => {
        onLogin?.(address);
        return { kind: 'passed' };
      },
      (error: unknown) => {
        signal.throwIfAborted();
        return trialOf(error);
      },
    );
  /** Also tells each PgBouncer which of its pools are closed or limited. A failure of this login is reported by `login`. */
  const withRules = async (
    primary: string,
    ways: readonly ClientWay[],
    signal: AbortSignal,
  ): Promise<readonly ClientWay[]> => {
    const clients = ways.flatMap(({ client }) => client ?? []);
    if (user === '' || clients.length === 0) return ways;
    const rules = await withConnection(
      { ...role, socketDir: primary, timeout: Infinity },
      LOGIN_LIMIT,
      signal,
      (connection) => readLoginRules(connection, clients),
    ).catch(() => undefined);
    if (rules === undefined) return ways;
    for (const { waker } of bouncers) waker.noteRules(rules);
    const closed = new Map(rules.map((rule) => [describeClient(rule), rule.whyClosed]));
    return ways.map((way) => ({ ...way, whyClosed: way.client && closed.get(describeClient(way.client)) }));
  };
  return {
    async ways(primary, signal) {
      const asked = bouncers.map((one) => one.ways(primary, user === '' ? undefined : port, signal));
      const answers = await Promise.allSettled(asked);
      // The other endpoints are still tried while one PgBouncer is down.
      if (answers.every(({ status }) => status === 'rejected')) await Promise.all(asked);
      const ways = answers.flatMap((answer) => (answer.status === 'fulfilled' ? answer.value : []));
      return withRules(primary, ways, signal);
    },
    waitLimits: async (signal) =>
      (await Promise.all(bouncers.map((one) => one.waitLimits(signal).catch(() => [])))).flat(),
    knock: (address, way, signal) => knocker.knock(address, way, signal),
    login: user === '' ? undefined : login,
    async own(primary, ways, signal) {
      const [way] = ways;
      const file = config['pgbouncer-config-file'];
      const unwritable = await whyNotWritable(dirname(await realpath(file).catch(() => file)));
      const isFromMemory = bouncers.every(({ loader }) => loader.readsCopies);
      const lost = way === undefined ? [] : await lostFiles(way.tls);
      const route = (about: string, why: string): Failure => ({ part: 'route', member: '', about, why });
      return [
        ...(unwritable === undefined ? [] : [route(isFromMemory ? UNSAVED : file, unwritable)]),
        ...lost.map((path) => route(path, `PgBouncer needs ${path}, which is missing`)),
        ...(await tryOtherEtcd(etcd, primary, signal)),
      ];
    },
    proxies: (signal) => countProxies(etcd, signal),
  };
}

/** @param voter set if pgcm has created etcd. It then knows the certificate with which its members talk to each other. */
export function memberTrials(
  options: ServerOptions,
  etcd: Etcd,
  voter: { readonly address: string; readonly pem: Pem } | undefined,
): MemberTrials {
  const local = new LocalTrials(options);
  return {
    local: (extent, standbys, signal) => local.run(extent, standbys, signal),
    replicate: (from, signal) => tryReplication(options, from, signal),
    async etcd(primary, signal) {
      const links = voter === undefined ? [] : [tryEtcdLinks(etcd, voter, signal)];
      return (await Promise.all([tryOtherEtcd(etcd, primary, signal), ...links])).flat();
    },
    ofProxies: (signal) => proxyFailures(etcd, signal).catch(() => undefined),
  };
}
