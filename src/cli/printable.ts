import type { Output } from './context.js';

/**
 * Escapes control characters as \uXXXX, which is also valid in JSON and TOML. Without escaping, a database user could
 * put control characters into a statement or an application_name, and change what the operator sees on the terminal.
 * Unicode characters that change the text direction are escaped too. All output of the commands goes through this
 * function.
 */
export function printable(output: Output): Output {
  return {
    write: (text) => output.write(text.replace(/(?![\n\t])\p{Cc}|[\u202a-\u202e\u2066-\u2069]/gu, escaped)),
    isTerminal: output.isTerminal,
  };
}

function escaped(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
}
