import type { Command } from '../context.js';

export const run: Command<'logs'> = () => Promise.resolve(1);
