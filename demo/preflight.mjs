// Finds out whether this machine can run the demo. This file is plain JavaScript without dependencies, so that the
// answer comes before `npm ci` and the build.
import { spawnSync } from 'node:child_process';
import { existsSync, realpathSync } from 'node:fs';
import { delimiter, dirname, join, resolve } from 'node:path';

const postgresVersions = [18, 17, 16, 15, 14];

/** pgcm expects these in the folder of `postgres`. Some systems spread them over several packages. */
const postgresTools = [
  'initdb',
  'pg_basebackup',
  'pg_controldata',
  'pg_ctl',
  'pg_rewind',
  'pg_waldump',
  'psql',
];

/** Packages put the servers into these folders, which an ordinary user's PATH often lacks. */
const serverFolders = [
  '/usr/sbin',
  ...postgresVersions.map((version) => `/usr/lib/postgresql/${version}/bin`),
];

/** @returns {string[]} why the demo cannot run here, and what to do; empty if it is worth starting */
export function demoProblems() {
  if (process.platform !== 'linux') {
    return [
      `The demo cannot run here: it needs Linux, but this is ${process.platform}. Use a virtual machine.`,
    ];
  }
  return canDownload() ? [] : findInstalled().problems;
}

/** @returns {boolean} whether this machine has the programs that fetch and unpack Debian packages */
export function canDownload() {
  return ['apt-get', 'dpkg'].every((name) => candidates(name, pathFolders()).length > 0);
}

/**
 * Looks for PostgreSQL, etcd and PgBouncer. The first usable copy of each counts.
 * @param {readonly string[]} folders
 * @returns {import('./programs.js').Search}
 */
export function findInstalled(folders = [...pathFolders(), ...serverFolders]) {
  const missing = [];
  const rejected = [];
  const find = (title, name, defectOf) => {
    const copies = candidates(name, folders).map((file) => ({ file, defect: defectOf(file) }));
    const usable = copies.find(({ defect }) => defect === undefined);
    if (usable !== undefined) return usable.file;
    missing.push(title);
    rejected.push(...copies.map(({ file, defect }) => `${file} ${defect}.`));
    return undefined;
  };
  const postgres = find(`PostgreSQL ${postgresVersions.at(-1)} or later`, 'postgres', defectOfPostgres);
  const etcd = find('etcd', 'etcd', (file) => askVersion(file).defect);
  const pgbouncer = find('PgBouncer', 'pgbouncer', (file) => askVersion(file).defect);
  if (missing.length === 0)
    return { programs: { postgres: realFolder(postgres), etcd, pgbouncer }, problems: [] };
  return {
    problems: [
      `The demo cannot run here until you install: ${missing.join(', ')}.`,
      ...rejected,
      'It looks for the binaries postgres, etcd and pgbouncer in PATH. Their services need not run.',
    ],
  };
}

function defectOfPostgres(file) {
  const { text, defect } = askVersion(file);
  if (defect !== undefined) return defect;
  const major = Number(/\d+/.exec(text)?.[0]);
  if (major < postgresVersions.at(-1)) return `is PostgreSQL ${major}`;
  const absent = postgresTools.filter((name) => !existsSync(join(realFolder(file), name)));
  return absent.length === 0 ? undefined : `is installed without ${absent.join(', ')}`;
}

function askVersion(file) {
  const { status, stdout, stderr, error } = spawnSync(file, ['--version'], {
    encoding: 'utf8',
    timeout: 60_000,
  });
  if (status === 0) return { text: stdout };
  return { defect: `does not start: ${error?.message ?? (stderr.split('\n')[0] || `status ${status}`)}` };
}

/** PATH may have only a link to `postgres`. The other programs are beside the target of that link. */
function realFolder(file) {
  return dirname(realpathSync(file));
}

function candidates(name, folders) {
  return [...new Set(folders.map((folder) => resolve(folder, name)))].filter((file) => existsSync(file));
}

function pathFolders() {
  return (process.env.PATH ?? '').split(delimiter).filter((folder) => folder !== '');
}
