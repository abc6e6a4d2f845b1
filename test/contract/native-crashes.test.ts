import { seededShare } from '../support/share.js';
import { sweep } from './crashes/sweep.js';
import { nameOf, TABLE } from './crashes/table.js';

const pattern = process.env['PGCM_TEST_CRASHES'];

sweep(
  pattern === undefined
    ? seededShare(TABLE, 4)
    : TABLE.filter((row) => new RegExp(pattern).test(nameOf(row))),
);
