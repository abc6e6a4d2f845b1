import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { UsageError } from '../../bench/cli/program.js';
import { repository } from '../../playground/paths.js';
import { clusters, type TortureCluster } from './kinds.js';
import type { MistakeKind } from './mistake-schedule.js';

/** Replaces a piece of text in a file. The text must occur exactly once. */
export interface Edit {
  /** Path in the checkout. For TypeScript, this is the compiled file in dist/. */
  readonly file: string;
  readonly find: string;
  readonly replace: string;
}

/** A bug that the torture test must find. The bug is added to a temporary copy of pgcm. */
export interface Plant {
  readonly name: string;
  /** Describes the bug. */
  readonly says: string;
  /** The kinds of cluster in which this bug has an effect: `pacemaker`, or `native` (pgcm runs PostgreSQL). */
  readonly clusters: readonly TortureCluster[];
  /** The administrator's mistakes without which the test cannot find this bug. */
  readonly mistakes?: readonly MistakeKind[];
  readonly edits: readonly Edit[];
}

/**
 * Source code for the bug `trimmed-wal`. This code truncates the WAL of an old primary at the point where the new
 * primary's timeline begins.
 */
const trimWal = `
async function trimWal(options, from, signal) {
  const { dataDirectory } = options;
  const { readPrimaryWal } = await import('../wal/primary-wal.js');
  const { readdirSync, rmSync, truncateSync } = await import('node:fs');
  const { state, timeline } = await readControl(options, signal);
  if (state !== 'in production' || from === undefined) return;
  const primary = await readPrimaryWal(options, from, signal).catch(() => undefined);
  const fork = primary?.history.find((left) => left.timeline === timeline)?.position;
  if (fork === undefined) return;
  const hex = (value) => value.toString(16).toUpperCase().padStart(8, '0');
  const last = hex(timeline) + hex(fork >> 32n) + hex((fork & 0xffffffffn) >> 24n);
  const files = readdirSync(join(dataDirectory, 'pg_wal')).filter((name) => /^[0-9A-F]{24}$/.test(name));
  for (const name of files.filter((name) => name > last)) rmSync(join(dataDirectory, 'pg_wal', name));
  truncateSync(join(dataDirectory, 'pg_wal', last), Number(fork & 0xffffffn));
  truncateSync(join(dataDirectory, 'pg_wal', last), 0x1000000);
}
`;

/** Deliberate bugs. Most of them break a safety rule for promotions (docs/developers/model.md) with a few edits to the code. */
export const plants: readonly Plant[] = [
  {
    name: 'entitled-before-proof',
    says: 'a standby is listed as promotable as soon as it streams, without proof that it has all acknowledged data',
    clusters,
    edits: [
      {
        file: 'dist/src/member/replication/entitlement-updater.js',
        find: 'const { position, since } = await prove(this.#session, rows, standbys, isMember, signal, flushing);',
        replace:
          'const since = monotonic(); const seen = await this.#session.look(signal); const position = seen.walsenders.find(({ name }) => plan.added.includes(name))?.flushed ?? seen.flushed;',
      },
      {
        file: 'dist/src/member/replication/entitlement-updater.js',
        find: "const commitsAlone = names === ''",
        replace: 'const commitsAlone = false',
      },
    ],
  },
  {
    name: 'promoted-by-position',
    says: 'a standby that is missing from the entitlement record can be promoted, and is even preferred',
    clusters: ['pacemaker'],
    edits: [
      {
        file: 'dist/src/managers/pacemaker/orders.js',
        find: 'if (view.isPromotable)',
        replace: 'if (true)',
      },
      {
        file: 'dist/src/member/act/promotion.js',
        find: 'if (!record.entitled.has(member)) {',
        replace: 'if (false) {',
      },
      {
        file: 'dist/src/member/act/promotion.js',
        find: 'timeline ||\n            !record.entitled.has(member)',
        replace: 'timeline',
      },
      {
        file: 'dist/src/managers/pacemaker/scores.js',
        find: "score: isCandidate ? 100 : '-INFINITY'",
        replace: 'score: isEntitled ? 100 : 200',
      },
    ],
  },
  {
    name: 'degraded-before-record',
    says: 'commits stop waiting for a lost standby while the entitlement record still lists that standby',
    clusters,
    edits: [
      {
        file: 'dist/src/member/replication/entitlement-updater.js',
        find: 'const read = await this.#read(signal);',
        replace: 'const read = own;',
      },
      {
        file: 'dist/src/member/replication/entitlement-updater.js',
        find: 'await this.#write(read, this.#kept(read, standbys), signal)',
        replace: 'const writeLate = () => this.#write(read, this.#kept(read, standbys), signal)',
      },
      {
        file: 'dist/src/member/replication/entitlement-updater.js',
        find: 'if (names === wanted)\n            return;',
        replace: 'if (names === wanted)\n            return writeLate();',
      },
      {
        file: 'dist/src/member/replication/entitlement-updater.js',
        find: 'await settle(this.#session, standbys, signal);\n        }\n        await this.#setList(standbys, signal);',
        replace:
          'await settle(this.#session, standbys, signal);\n        }\n        await this.#setList(standbys, signal);\n        await writeLate();',
      },
    ],
  },
  {
    name: 'claim-without-asking',
    says: 'a member becomes the primary without asking whether other members have seen a newer entitlement record',
    clusters: ['native'],
    edits: [
      {
        file: 'dist/src/member/act/promotion.js',
        find: 'const known = await options.seen(signal, request !== undefined);',
        replace: 'const known = [];',
      },
    ],
  },
  {
    name: 'standby-trusted-early',
    says: 'a standby can be promoted even though it has WAL that the primary never had',
    clusters: ['native'],
    edits: [
      {
        file: 'dist/src/domain/replication/replication.js',
        find: "return state === 'streaming' && flushed !== undefined && flushed > (sent ?? 0n);",
        replace: 'return false;',
      },
      {
        file: 'dist/src/member/replication/proof.js',
        find: 'least(one.sent, one.flushed) >= position',
        replace: '(one.flushed ?? 0n) >= position',
      },
    ],
  },
  {
    name: 'trimmed-wal',
    says: 'pgcm hides that an old primary has diverged by truncating its WAL before the restart, so pg_rewind never runs',
    clusters: ['native'],
    edits: [
      {
        file: 'dist/src/adapters/postgres/process/start.js',
        find: 'await makeStandby(options, from);',
        replace: 'await trimWal(options, from, signal);\n    await makeStandby(options, from);',
      },
      {
        file: 'dist/src/adapters/postgres/process/start.js',
        find: 'export async function start(',
        replace: `${trimWal}\nexport async function start(`,
      },
    ],
  },
  {
    name: 'short-rewind',
    says: 'pgcm takes the end of the WAL from the control file, before and after pg_rewind, which then misses pages',
    clusters,
    edits: [
      {
        file: 'dist/src/adapters/postgres/wal/wal-end.js',
        find: 'isInControlFile: lastRecord <= control.checkpoint',
        replace: 'isInControlFile: true',
      },
    ],
  },
  {
    name: 'archive-gap',
    says: 'the first WAL file after the base backup counts as archived, but never reaches the archive',
    clusters,
    mistakes: ['archive'],
    edits: [
      {
        file: 'test/torture/inside/archive.sh',
        find: '# A link appears',
        replace: `if [ \${#name} = 24 ] && ls "$folder"/wal/*.backup >/dev/null 2>&1 && mkdir "$folder/gap" 2>/dev/null; then
    finish 0 'dropped by the planted bug'
fi
# A link appears`,
      },
    ],
  },
];

/** The parts of a checkout that the hosts of the test cluster need. */
const parts = [
  ...['agent', 'docker', 'proto', 'systemd', 'templates', 'node_modules', 'package.json'],
  ...['dist/src', 'dist/bench', 'dist/playground', 'dist/test', 'test/torture/inside'],
];

/** @throws UsageError if there is no bug with this name, or if the bug does not affect this cluster manager */
export function plantNamed(name: string, cluster: TortureCluster): Plant {
  const found = plants.find((plant) => plant.name === name);
  if (found?.clusters.includes(cluster) === true) return found;
  if (found !== undefined)
    throw new UsageError(`--plant ${name} needs --cluster ${found.clusters.join(' or ')}`);
  throw new UsageError(`--plant: '${name}' is not one of ${plants.map((plant) => plant.name).join(', ')}`);
}

/**
 * Copies the parts of this checkout that the hosts need, and adds the bug to the copy.
 * @param folder the destination; existing contents are deleted
 * @throws Error if the text to replace does not occur exactly once. In that case, update the bug's `edits`.
 */
export function plantInto(folder: string, { edits }: Plant): void {
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(join(folder, 'dist'), { recursive: true });
  for (const part of parts) {
    if (existsSync(join(repository, part))) {
      cpSync(join(repository, part), join(folder, part), { recursive: true, preserveTimestamps: true });
    }
  }
  for (const edit of edits) {
    const file = join(folder, edit.file);
    writeFileSync(file, edited(readFileSync(file, 'utf8'), edit));
  }
  execFileSync(process.execPath, [join(repository, 'scripts/lib/bundle.mjs'), folder]);
}

/** @throws Error if the text does not occur exactly once */
export function edited(text: string, { file, find, replace }: Edit): string {
  const [before, after, ...more] = text.split(find);
  if (before === undefined || after === undefined) {
    throw new Error(`cannot put the bug into ${file}, because the file does not contain this text: ${find}`);
  }
  if (more.length > 0)
    throw new Error(
      `cannot put the bug into ${file}, because the file contains this text ${more.length + 1} times: ${find}`,
    );
  return before + replace + after;
}
