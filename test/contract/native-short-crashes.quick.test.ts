import { seededShare } from '../support/share.js';
import { waitsOf } from './crashes/rules.js';
import { sweep } from './crashes/sweep.js';
import { TABLE } from './crashes/table.js';

export const needsMachineAlone = 'it runs two clusters, and tells a needless wait from work by its length';

const short = TABLE.filter((row) => waitsOf(row).length === 0);

sweep(seededShare(short, Math.floor(short.length / 2)));
