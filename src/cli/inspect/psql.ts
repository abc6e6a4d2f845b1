import type { Command } from '../context.js';

export const run: Command<'psql'> = () => Promise.resolve(1);
