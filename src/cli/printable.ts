import type { CommandOutput } from './context.js';

/**
 * Escapes control characters as \uXXXX, which is also valid in JSON and TOML. Without escaping, a database user could
 * put control characters into a statement or an application_name, and change what the operator sees on the terminal.
 * Unicode characters that change the text direction are escaped too. All output of the commands goes through this
 * function, or through `paint` in terminal/lines.ts.
 */
export function printable(output: CommandOutput): CommandOutput {
  return {
    write: (text) => output.write(escapeControls(text)),
    isTerminal: output.isTerminal,
    terminal: output.terminal,
    makePrivate: output.makePrivate,
    isEmptyFile: output.isEmptyFile,
  };
}

export function escapeControls(text: string): string {
  return text.replace(/(?![\n\t])\p{Cc}|[\u202a-\u202e\u2066-\u2069]/gu, escaped);
}

function escaped(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
}
