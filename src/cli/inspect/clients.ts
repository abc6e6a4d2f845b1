import type { Command } from '../context.js';

export const run: Command<'clients'> = () => Promise.resolve(1);
