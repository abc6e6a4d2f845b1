import { chooseRelease, postgresPlaces } from '../../playground/release.js';

const chosen = process.env['PGCM_POSTGRESQL'] ?? '';

/**
 * The folder of PostgreSQL's programs in the test environment. On Debian, this folder is not in PATH. The environment
 * variable PGCM_POSTGRESQL selects the major version. The default is the version that this Debian release ships.
 */
export const BINARIES =
  chosen === '' ? postgresPlaces(chooseRelease(undefined, {})).programs : `/usr/lib/postgresql/${chosen}/bin`;
