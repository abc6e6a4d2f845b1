// Bundles pgcm's compiled code and its npm dependencies into a few files in dist/pgcm. Node.js needs about a
// millisecond to load a file. So with a few files instead of 500, pgcm starts almost twice as fast. The code is not
// minified, and each library has a file of its own.
// Usage: node scripts/lib/bundle.mjs [FOLDER]. FOLDER is a checkout with compiled code. The default is this checkout.
import { chmodSync, writeFileSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import { join, relative } from 'node:path';
import { build } from 'rolldown';
import { libraryList, licenceTexts } from '../package/modules.mjs';
import { buildId } from './build-id.mjs';
import { bundlePage } from './bundle-page.mjs';
import { inRepository, repository } from './checkout.mjs';
import { describeProto } from './proto.mjs';

const [checkout = repository] = process.argv.slice(2);
const target = join(checkout, 'dist', 'pgcm');
const library = /.*node_modules\/((?:@[^/]+\/)?[^/]+)/;
const fileOf = (module) =>
  `libraries/${library
    .exec(module)[1]
    .replace(/^@(protobufjs)\/.*/, '$1')
    .replace('/', '-')}`;

/** Left to itself, the bundler spreads these modules over a hundred files. */
let shared;

/** What every command loads, what those load that talk to a cluster, and the part of it that needs no library. */
function findShared() {
  const importedBy = (module, found = new Set()) => {
    for (const next of this.getModuleInfo(module)?.importedIds ?? [])
      if (!found.has(next)) importedBy(next, found.add(next));
    return found;
  };
  const loadedBy = (file) =>
    importedBy([...this.getModuleIds()].find((id) => id.endsWith(`/dist/src/${file}`)) ?? '');
  const daemon = loadedBy('daemons/supervise/supervise.js');
  const cluster = [...loadedBy('cli/status/status.js')].filter((module) => daemon.has(module));
  const plain = cluster.filter((module) => ![...importedBy(module)].some((one) => library.test(one)));
  // Each of these small modules would be a file of its own for `pgcm status`.
  const small = ['setup/vip/probe.js', 'domain/checks/away.js', 'domain/replication/replay-blockers.js'];
  plain.push(
    ...[...this.getModuleIds()].filter((id) => small.some((one) => id.endsWith(`/dist/src/${one}`))),
  );
  shared = { start: loadedBy('process.js'), plain: new Set(plain), cluster: new Set(cluster) };
}

/**
 * An import of a built-in module reads all its exports, and so loads what Node.js would load only on demand, such as
 * stdin and the root certificates. With this plugin, the program reads an export when it uses it.
 */
const lazyBuiltins = {
  name: 'lazy built-ins',
  resolveId: (name) =>
    isBuiltin(name) && name !== 'node:module' ? `\0builtin:${name.replace(/^node:/, '')}.cjs` : null,
  load(id) {
    const name = /^\0builtin:(.*)\.cjs$/.exec(id)?.[1];
    return name === undefined ? null : `module.exports = process.getBuiltinModule('node:${name}');`;
  },
};

const { output } = await build({
  cwd: checkout,
  input: ['dist/src/main.js', 'dist/src/compile.js', 'dist/src/daemons/supervise/web-collector.js'],
  platform: 'node',
  // gRPC needs it only for two services that pgcm does not offer: channelz and ORCA.
  external: ['@grpc/proto-loader'],
  plugins: [{ name: 'shared modules', buildEnd: findShared }, lazyBuiltins],
  logLevel: 'warn',
  output: {
    dir: target,
    cleanDir: true,
    chunkFileNames: '[name].js',
    codeSplitting: {
      groups: [
        { test: /^\0builtin:|compile-cache\.js$/, name: 'node', priority: 5 },
        { test: library, name: fileOf, debugName: 'libraries', priority: 4 },
        { test: (module) => shared.start.has(module), name: 'start', priority: 3 },
        { test: (module) => shared.plain.has(module), name: 'common', priority: 2 },
        { test: (module) => shared.cluster.has(module), name: 'cluster', priority: 1 },
        { test: /\/cli\/(terminal\/(lines|live|screen)|text\/format)\.js$/, name: 'terminal' },
      ],
    },
  },
});
await build({
  cwd: checkout,
  input: 'dist/src/relay.js',
  platform: 'node',
  plugins: [lazyBuiltins],
  logLevel: 'warn',
  output: { file: join(target, 'relay.js') },
});
const protos = { etcd: 'node_modules/etcd3/proto/rpc.proto', failover: 'proto/failover.proto' };
for (const [name, path] of Object.entries(protos))
  writeFileSync(join(target, `${name}.proto.json`), JSON.stringify(describeProto(inRepository(path))));
const modules = [
  ...output.flatMap(({ moduleIds = [] }) => moduleIds),
  ...(await bundlePage(join(target, 'web'))),
].map((module) => relative(checkout, module));
const folders = new Set(modules.flatMap((module) => library.exec(module)?.[0] ?? []));
writeFileSync(join(checkout, libraryList), `${JSON.stringify([...folders].sort())}\n`);
writeFileSync(join(target, 'LICENSES.txt'), licenceTexts(checkout));
writeFileSync(join(target, 'build.json'), `${JSON.stringify({ id: buildId(checkout) })}\n`);
// /usr/bin/pgcm can be a link to either of these files.
for (const folder of ['pgcm', 'src']) chmodSync(join(checkout, 'dist', folder, 'main.js'), 0o755);
