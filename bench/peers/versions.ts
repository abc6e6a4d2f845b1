import type { Playground } from '../../playground/client.js';

/**
 * The versions of Node.js, PostgreSQL and these Debian packages on the hosts. In a package name, VERSION stands for
 * the PostgreSQL version.
 * @throws if Node.js or one of the packages is not installed
 */
export async function versionsOf(
  playground: Playground,
  packages: readonly string[],
): Promise<Readonly<Record<string, string>>> {
  const [host] = await playground.hosts('postgres');
  const names = ['postgresql-VERSION', ...packages].map((name) =>
    name.replace('VERSION', playground.postgres.version),
  );
  const show = ['dpkg-query', '--show', '--showformat', '${Package} ${Version}\n', ...names];
  const argv = [
    'sh',
    '-ec',
    'echo "node $(PATH=$PATH:/usr/lib/pgcm/bin node --version)"; exec "$@"',
    '-',
    ...show,
  ];
  const { status, stdout, stderr } = await playground.exec(host?.name ?? '', argv);
  if (status !== 0) throw new Error(`cannot read the versions of ${packages.join(', ')}: ${stderr.trim()}`);
  return Object.fromEntries(
    stdout
      .trim()
      .split('\n')
      .map((text) => text.split(' ') as [string, string]),
  );
}
