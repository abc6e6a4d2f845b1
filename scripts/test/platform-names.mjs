// Checks that only the code of a platform (Debian, RHEL) names its paths, packages and tools. Comments may name them.
// Usage: platform-names.mjs [FILE OR DIRECTORY]...
import { readFileSync } from 'node:fs';
import { relative, resolve } from 'node:path';
import { parseSync, Visitor } from 'rolldown/utils';
import { filesBelow, inRepository, repository } from '../lib/checkout.mjs';

const platforms = {
  debian:
    /\bDebian's|\b(apt|apt-get|apt-mark|dpkg|adduser)\b|\.deb\b|\bpg_[a-z]+clusters?\b|\/(usr\/lib|usr\/share|var\/lib|etc)\/postgresql|\/usr\/sbin\/pgbouncer|ca-certificates|snakeoil|policy-rc|etcd-server/,
  rhel: /\b(dnf|yum|rpm|semanage|restorecon|firewall-cmd)\b|\/usr\/pgsql|\/var\/lib\/pgsql|\/usr\/bin\/pgbouncer|\/etc\/pki|ca-trust/,
};

const homesOf = (name) => [`src/domain/platform/${name}.ts`, `src/setup/${name}/`];

const allowed = [
  // The help and the manual are the same on every host, and give Debian's paths as examples.
  'src/config/options/',
  'src/cli/usage.ts',
  // The defaults of Pacemaker's own agent, on every platform.
  'src/managers/pacemaker/agent.ts',
  // These act on Debian's start.conf, wherever they find one.
  'src/adapters/postgres/process/debian-service.ts',
  'src/cli/setup/create.ts',
];

/** Each string, part of a template and regular expression, with its line. */
function textsIn(file, source) {
  const texts = [];
  const note = (node, text) =>
    texts.push({ text, line: () => source.slice(0, node.start).split('\n').length });
  new Visitor({
    Literal: (node) => note(node, node.regex?.pattern.replaceAll('\\', '') ?? String(node.value)),
    TemplateElement: (node) => note(node, node.value.raw),
  }).visit(parseSync(file, source).program);
  return texts;
}

const paths = process.argv.length > 2 ? process.argv.slice(2) : [inRepository('src')];
const files = paths.flatMap((path) => (/\.tsx?$/.test(path) ? resolve(path) : filesBelow(resolve(path))));
for (const path of files) {
  const file = relative(repository, path);
  const isIn = (places) => places.some((place) => file.startsWith(place));
  if (!/\.tsx?$/.test(file) || isIn(allowed)) continue;
  const source = readFileSync(path, 'utf8');
  for (const [name, terms] of Object.entries(platforms)) {
    if (isIn(homesOf(name)) || !terms.test(source.replaceAll('\\', ''))) continue;
    for (const { text, line } of textsIn(file, source).filter((one) => terms.test(one.text))) {
      process.exitCode = 1;
      process.stdout.write(
        `${file}:${line()}: move "${terms.exec(text)[0]}" to ${homesOf(name).join(' or ')}\n`,
      );
    }
  }
}
