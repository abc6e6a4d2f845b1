import { sweepSectors } from './wal-sweep.js';

sweepSectors(5);
