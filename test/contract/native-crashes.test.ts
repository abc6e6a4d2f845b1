import { seededShare } from '../support/share.js';
import { sweep } from './crashes/sweep.js';
import { rowsLike, TABLE } from './crashes/table.js';

const pattern = process.env['PGCM_TEST_CRASHES'];

sweep(pattern === undefined ? seededShare(TABLE, 4) : rowsLike(new RegExp(pattern)));
