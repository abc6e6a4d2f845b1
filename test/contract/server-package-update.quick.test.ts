import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import {
  copyFileSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { create } from '../../src/adapters/postgres/data/create.js';
import { findPostmaster } from '../../src/adapters/postgres/process/processes.js';
import { copyAhead } from '../../src/adapters/postgres/process/program-watch.js';
import { PostgresServer } from '../../src/adapters/postgres/server.js';
import { FakeLog } from '../fakes/log.js';
import { BINARIES } from './binaries.js';
import { Member } from './server-member.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

const never = new AbortController().signal;

describe("an update of PostgreSQL's package", () => {
  let member: Member;
  let server: PostgresServer;
  let installed: string;
  const log = new FakeLog();

  beforeEach(async () => {
    member = await Member.make('pg01');
    await create(member.options, never);
    member.configure(`port = ${member.upstream.port}\nunix_socket_directories = '${member.folder}'`);
    installed = join(member.folder, 'package');
    execFileSync('cp', ['-R', '--preserve=timestamps', dirname(BINARIES), installed]);
    server = new PostgresServer({ ...member.options, binDir: join(installed, 'bin') }, log);
  });
  afterEach(async () => {
    await server.stop('immediate', never);
    await member.remove();
  });

  /** Replaces a file as dpkg does. */
  function install(name: string, from: string): void {
    copyFileSync(from, join(installed, `${name}.dpkg-new`));
    renameSync(join(installed, `${name}.dpkg-new`), join(installed, name));
  }

  const library = (name: string): string => join(dirname(BINARIES), 'lib', name);
  const callsFunction = (): Promise<unknown> => member.ask('DO $$ BEGIN END $$');
  const program = async (): Promise<string> =>
    readlinkSync(`/proc/${(await findPostmaster(member.options.dataDirectory))?.pid}/exe`);
  const state = async (): Promise<unknown> => {
    const { isOldProgram = false, exposure } = await server.fitness(never);
    return [isOldProgram, exposure];
  };
  async function restart(): Promise<void> {
    await server.stop('fast', never);
    await server.start(undefined, never);
  }

  it('reaches the server only with its next start', async () => {
    await server.start(undefined, never);
    assert.deepEqual(await state(), [false, undefined]);
    install('lib/plpgsql.so', library('hstore.so'));
    await callsFunction();
    assert.deepEqual(await state(), [true, undefined]);
    await restart();
    await assert.rejects(callsFunction(), /could not find function "plpgsql_/);
    assert.deepEqual(await state(), [false, undefined]);
  });

  it('removes the copy of another version, but nothing else that lies beside it', async () => {
    const programs = join(member.options.stateDirectory, 'programs');
    for (const name of ['9', 'of-the-site']) mkdirSync(join(programs, name), { recursive: true });
    symlinkSync('/usr/lib/postgresql/9', join(programs, '9', 'package'));
    await server.start(undefined, never);
    assert.deepEqual(readdirSync(programs).sort(), ['of-the-site', 'package']);
  });

  it('copies a later major version ahead, and keeps the copy that runs', async () => {
    const version = readFileSync(join(member.options.dataDirectory, 'PG_VERSION'), 'utf8').trim();
    for (const name of [version, '99']) symlinkSync(installed, join(member.folder, name));
    const options = { ...member.options, binDir: join(member.folder, '%v/bin') };
    server = new PostgresServer(options, log);
    await server.start(undefined, never);
    await copyAhead(options, 99, never);
    const programs = join(options.stateDirectory, 'programs');
    assert.deepEqual(readdirSync(programs).sort(), [version, '99']);
    assert.deepEqual(readFileSync(join(programs, '99/lib/plpgsql.so')), readFileSync(library('plpgsql.so')));
    await callsFunction();
    await restart();
    assert.deepEqual(readdirSync(programs), [version]);
  });

  it('does not keep a new extension, or the tools that it calls, from the running server', async () => {
    await server.start(undefined, never);
    const versionOf = async (tool: string): Promise<string> =>
      execFileSync(join(dirname(await program()), tool), ['--version'], { encoding: 'utf8' });
    assert.match(await versionOf('pg_dump'), /^pg_dump /);
    install('bin/brand_new', join(BINARIES, 'pg_dump'));
    install('lib/brand_new.so', library('hstore.so'));
    assert.deepEqual(await state(), [false, undefined]);
    await member.ask("LOAD '$libdir/brand_new'");
    assert.match(await versionOf('brand_new'), /^pg_dump /);
  });

  it('is not copied while dpkg is half-way through it', async () => {
    await server.start(undefined, never);
    await server.stop('fast', never);
    install('lib/plpgsql.so', library('hstore.so'));
    copyFileSync(library('plpgsql.so'), join(installed, 'lib/plpgsql.so.dpkg-new'));
    setTimeout(
      () => renameSync(join(installed, 'lib/plpgsql.so.dpkg-new'), join(installed, 'lib/plpgsql.so')),
      1_500,
    );
    await server.start(undefined, never);
    await callsFunction();
    assert.deepEqual(await state(), [false, undefined]);
  });

  it('a copy that a power loss has cut short is made again', async () => {
    await server.start(undefined, never);
    const copy = dirname(dirname(await program()));
    await server.stop('immediate', never);
    truncateSync(join(copy, 'lib/plpgsql.so'));
    await server.start(undefined, never);
    await callsFunction();
  });

  it('without a copy, PostgreSQL still starts, and pgcm says that an update can harm it', async () => {
    const blocked = join(member.options.stateDirectory, 'programs');
    mkdirSync(member.options.stateDirectory, { recursive: true });
    rmSync(blocked, { recursive: true, force: true });
    writeFileSync(blocked, '');
    await server.start(undefined, never);
    assert.equal(await program(), join(installed, 'bin/postgres'));
    assert.deepEqual(await state(), [false, 'uncopied']);
    install('bin/postgres', join(BINARIES, 'postgres'));
    assert.deepEqual(await state(), [true, 'mixed']);
  });
});
