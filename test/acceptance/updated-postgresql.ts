import type { Hosts } from '../../playground/hosts/hosts.js';

/**
 * Makes a later version of the hosts' own package of PostgreSQL. A mirror does not always have two versions. As in a real
 * update, its libraries do not fit the earlier program: here because a symbol gets another name. The two names have the
 * same hash, so the tables of the libraries stay valid.
 * @returns its path on every host
 */
export async function updatedPostgresql(hosts: Hosts): Promise<string> {
  const file = '/mnt/shared/postgresql.deb';
  const input = String.raw`
    version=$(ls /usr/lib/postgresql)
    dpkg-deb --raw-extract /var/cache/apt/archives/postgresql-$version'_'*.deb files
    cd files
    sed -i 's/^Version: .*/&+1/' DEBIAN/control
    rm DEBIAN/md5sums
    perl -0777 -pi -e 's/Pg_magic_func\0/Pg_magic_fuoB\0/g' usr/lib/postgresql/*/bin/postgres usr/lib/postgresql/*/lib/*.so
    grep -q Pg_magic_fuoB usr/lib/postgresql/*/bin/postgres
    grep -q Pg_magic_fuoB usr/lib/postgresql/*/lib/plpgsql.so
    dpkg-deb --root-owner-group -Znone --build . ${file}
    rm -r ../files`;
  await hosts.check('pg01', 'bash -es', { input, timeoutMs: 300_000 });
  return file;
}
