import type { Preinstalled } from '../../playground/hosts/build.js';

/** Debian's packages of the drivers, and of their languages. */
export const driverPackages: Preinstalled = {
  name: 'drivers',
  packages: [
    ...['default-jdk-headless', 'libpostgresql-jdbc-java', 'libhikaricp-java'],
    ...['python3-psycopg', 'python3-asyncpg', 'python3-psycopg2', 'python3-django', 'python3-sqlalchemy'],
    ...['golang-go', 'golang-github-jackc-pgx-v4-dev', 'golang-github-lib-pq-dev'],
    ...['ruby-activerecord', 'ruby-pg'],
    ...['php-cli', 'php-pgsql'],
  ],
};
