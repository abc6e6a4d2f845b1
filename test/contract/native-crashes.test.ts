import { seededShare } from '../support/share.js';
import { sweep } from './crashes/sweep.js';
import { rowsLike, TABLE } from './crashes/table.js';

export const needsMachineAlone = 'it runs two clusters, and tells a needless wait from work by its length';

const pattern = process.env['PGCM_TEST_CRASHES'];

sweep(pattern === undefined ? seededShare(TABLE, 4) : rowsLike(new RegExp(pattern)));
