import type { OptionName } from '../config/options.js';

export type OptionValues = Partial<Record<OptionName, string | number | boolean | readonly string[]>>;
