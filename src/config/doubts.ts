import { quote } from '../domain/address.js';
import { declaration } from './options.js';
import type { GivenValue } from './sources.js';

/**
 * Warns about values that are valid, but probably not what their author meant. pgcm uses them as they are, because a
 * password or a path may contain any of this.
 */
export function doubtsAbout({ name, where, reading }: GivenValue): readonly string[] {
  if (!reading.ok) return [];
  const { kind } = declaration(name);
  return [reading.value].flat().flatMap((value) => {
    if (typeof value !== 'string') return [];
    const why = kind.secret ? doubtAboutText(value) : doubtAboutValue(value, kind.label, kind.list);
    return why === undefined ? [] : [`${where}: ${kind.secret ? 'the value' : quote(value)} ${why}`];
  });
}

/** The reason never shows the text, which may be a password. */
export function doubtAboutText(text: string): string | undefined {
  const used = 'pgcm uses it as part of the value';
  if (text.trimEnd() !== text) return `ends with a blank: ${used}`;
  if (text.trimStart() !== text) return `begins with a blank: ${used}`;
  if (/\p{Cf}/u.test(text)) return `contains an invisible character: ${used}`;
  if (/^(["']).*\1$/.test(text)) return 'is enclosed in quotes: pgcm uses them as part of the value';
  // Node.js decodes the environment and the command line before pgcm sees them.
  return text.includes('\uFFFD') ? 'contains a character that was not valid UTF-8, and is lost' : undefined;
}

function doubtAboutValue(value: string, label: string, isList: boolean): string | undefined {
  if (label.startsWith('PATH') && /^~|\$\{?[A-Z_]/.test(value))
    return 'is used as it is: pgcm expands neither ~ nor variables';
  if (/URL|HOST/.test(label) && /^(\w+:\/\/)?\d+(\.\d+){1,2}(:\d+)?\/?$/.test(value))
    return 'has fewer than four numbers: the missing ones count as 0';
  if (isList && /^(PATH|NAME)\b/.test(label) && /[;,]|^["'[]|["'\]]$/.test(value))
    return 'is one value of this list. In a flag or a variable, write a,b. In the file, write ["a", "b"]';
  return doubtAboutText(value);
}
