import type { Hosts } from '../../playground/hosts/hosts.js';

/**
 * Makes a later version of the hosts' own package of PostgreSQL. A mirror does not always have two versions. As in a real
 * update, its libraries do not fit the earlier program: here because both get another name for their binary interface.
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
    perl -0777 -pi -e 's/(\x40\0\0\0\x01\0\0\0)PostgreSQL\0/$1PostgreNEW\0/g' usr/lib/postgresql/*/bin/postgres usr/lib/postgresql/*/lib/*.so
    grep -q PostgreNEW usr/lib/postgresql/*/bin/postgres
    grep -q PostgreNEW usr/lib/postgresql/*/lib/plpgsql.so
    dpkg-deb --root-owner-group -Znone --build . ${file}
    rm -r ../files`;
  await hosts.check('pg01', 'bash -es', { input, timeoutMs: 300_000 });
  return file;
}
