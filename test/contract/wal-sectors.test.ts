import { sweepSectors } from './wal-sweep.js';

sweepSectors(3);
