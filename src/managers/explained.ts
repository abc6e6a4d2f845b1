// Apart from registry.ts, because every command loads that file, and only `pgcm explain` needs these texts.
import { pacemakerGroup } from './pacemaker/explain/explanations.js';
import { patroniGroup } from './patroni/explanations.js';

/** The findings that only one cluster manager has. */
export const managerGroups = [pacemakerGroup, patroniGroup] as const;
