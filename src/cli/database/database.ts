import type { Command } from '../context.js';

export const run: Command<'database'> = () => Promise.resolve(1);
