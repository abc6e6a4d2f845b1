// Bundles pgcm's compiled code and its npm dependencies into a few files in dist/pgcm. Node.js needs about a
// millisecond to load a file. So with a few files instead of 500, pgcm starts almost twice as fast. The code is not
// minified, and each library has a file of its own.
// Usage: node scripts/lib/bundle.mjs [FOLDER]. FOLDER is a checkout with compiled code. The default is this checkout.
import { chmodSync, cpSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { build } from 'rolldown';
import { libraryList, licenceTexts } from '../package/modules.mjs';
import { buildId } from './build-id.mjs';
import { bundlePage } from './bundle-page.mjs';
import { inRepository, repository } from './checkout.mjs';

const [checkout = repository] = process.argv.slice(2);
const target = join(checkout, 'dist', 'pgcm');
const library = /.*node_modules\/((?:@[^/]+\/)?[^/]+)/;
const fileOf = (module) => `libraries/${library.exec(module)[1].replace('/', '-')}`;

const { output } = await build({
  cwd: checkout,
  input: ['dist/src/main.js', 'dist/src/daemons/supervise/web-collector.js'],
  platform: 'node',
  logLevel: 'warn',
  output: {
    dir: target,
    cleanDir: true,
    chunkFileNames: '[name].js',
    codeSplitting: { groups: [{ test: library, name: fileOf, debugName: 'libraries' }] },
  },
});
cpSync(inRepository('node_modules/etcd3/proto'), join(target, 'etcd'), { recursive: true });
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
