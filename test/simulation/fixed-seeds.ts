import { scenarioNames } from './scenarios/names.js';

/** The seeds of `npm test`: one for each scenario, the short ones first. They are consecutive. */
export const FIXED_SEEDS: readonly number[] = scenarioNames.map((_, seed) => seed);
