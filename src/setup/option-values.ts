import type { OptionName } from '../config/options.js';

export type Settings = Partial<Record<OptionName, string | number | readonly string[]>>;
