import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import type { ArchiveStanding } from '../../src/domain/backup/archive.js';
import { archiveBacklog, type ArchiveBacklog } from '../../src/adapters/postgres/archive/archive-backlog.js';
import { WalSpool } from '../../src/adapters/postgres/archive/wal-spool.js';
import { eventually } from '../support/eventually.js';
import type { ManagedMember, Members } from './server-members.js';
import { WalArchive } from './wal-archive.js';

const never = new AbortController().signal;

/** Members with one WAL archive. The test plays the part of etcd, and says which promotion is confirmed. */
export class ArchivingMembers {
  readonly archive = new WalArchive();
  isInMaintenance = false;
  readonly #members: Members;
  #system: string | undefined;
  #record: { readonly primary: ManagedMember; readonly timeline: number } | undefined;
  #stop = new AbortController();
  #keepers: Promise<void>[] = [];

  constructor(members: Members) {
    this.#members = members;
  }

  /** Makes pg01 the confirmed primary of timeline 2, with an empty table t. */
  async first(settings = this.archive.settings()): Promise<ManagedMember> {
    const one = await this.#members.add('pg01');
    one.member.configure(`${settings}\nwal_keep_size = 0`);
    this.#system = (await WalSpool.of(one.member.options))?.systemIdentifier;
    this.keep(one);
    await one.server.start(undefined, never);
    await this.promote(one, 2);
    await one.member.ask('CREATE TABLE t (n int)');
    await this.archive.gets('00000002.history');
    await this.isIdle(one);
    return one;
  }

  async standbyOf(primary: ManagedMember): Promise<ManagedMember> {
    await primary.member.ask(`SELECT pg_create_physical_replication_slot('pg02', true)`);
    const two = await this.#members.add('pg02', primary.member);
    this.keep(two);
    await two.server.start(primary.member.upstream, never);
    await two.member.ask(`SELECT pg_create_physical_replication_slot('pg01', true)`);
    await two.member.catchesUpWith(primary.member);
    return two;
  }

  /** Promotes a member, and confirms the promotion. */
  async promote(one: ManagedMember, timeline: number): Promise<void> {
    await one.server.promote(timeline, never);
    this.confirm(one, timeline);
    await one.member.removeBarrier();
  }

  confirm(primary: ManagedMember, timeline: number): void {
    this.#record = { primary, timeline };
  }

  /** Runs the background work of a member, as `pgcm supervise` does. */
  keep(one: ManagedMember): void {
    const standing = (): ArchiveStanding => {
      const { primary = one, timeline } = this.#record ?? {};
      const isPrimary = primary === one;
      const managedSystem = this.isInMaintenance ? undefined : this.#system;
      return {
        timeline,
        managedSystem,
        isPrimary,
        isEntitled: true,
        isClaiming: false,
        hasOtherPrimary: !isPrimary,
      };
    };
    this.#keepers.push(one.server.archive.run(standing, this.#stop.signal));
  }

  async endKeepers(): Promise<void> {
    this.#stop.abort();
    await Promise.all(this.#keepers);
    this.#stop = new AbortController();
    this.#keepers = [];
  }

  /** Waits until neither PostgreSQL nor pgcm has a file left to archive. */
  async isIdle(one: ManagedMember): Promise<void> {
    await eventually(async () => readyOn(one).length === 0 && (await backlogOf(one)).files === 0, {
      limit: 40_000,
    }).catch(async (error: unknown) => {
      const left = JSON.stringify({
        ready: readyOn(one),
        spool: await backlogOf(one),
        archive: this.archive.names(),
      });
      throw new Error(`${one.member.options.member} still has files to archive: ${left}`, { cause: error });
    });
  }

  async remove(): Promise<void> {
    this.archive.set('working');
    await this.endKeepers();
    await this.#members.removeAll();
    await this.archive.remove();
  }
}

export function backlogOf({ member }: ManagedMember): Promise<ArchiveBacklog> {
  return archiveBacklog(member.options, never);
}

export function walPath({ member }: ManagedMember, ...names: readonly string[]): string {
  return join(member.options.dataDirectory, 'pg_wal', ...names);
}

export function readyOn(one: ManagedMember): string[] {
  return readdirSync(walPath(one, 'archive_status')).filter((name) => name.endsWith('.ready'));
}

export function shows({ member }: ManagedMember, name: string, value: string): Promise<void> {
  const what = `${name} is ${value}`;
  return eventually(async () => (await member.ask(`SHOW ${name}`)) === value, { what });
}
