import { isUtf8 } from 'node:buffer';

/** The content of a file that pgcm changes, but that somebody else has saved, with any editor. */
export interface EditableText {
  /** The content without its byte order mark. Line ends are unchanged. */
  readonly text: string;
  /** The line end to use for new lines. */
  readonly newline: '\n' | '\r\n';
  readonly encoding: 'UTF-8' | 'UTF-16';
  /**
   * Encodes a changed `text` like the original. Every part that was not changed gets its old bytes back. If all lines
   * ended with CRLF, so do the new ones.
   */
  toBytes(text: string): Buffer;
}

const LONE_LF = /(?<!\r)\n/g;

/** Accepts any bytes. `toBytes(text)` returns exactly these bytes. */
export function editable(bytes: Buffer): EditableText {
  const mark = bytes.length % 2 === 0 ? bytes.toString('hex', 0, 2) : '';
  const isWide = mark === 'fffe' || mark === 'feff';
  const inOrder = (units: Buffer): Buffer => (mark === 'feff' ? Buffer.from(units).swap16() : units);
  const whole = isWide ? inOrder(bytes).toString('utf16le') : decodeExactly(bytes);
  const bom = whole.startsWith('\uFEFF') ? '\uFEFF' : '';
  const text = whole.slice(bom.length);
  const isAllCrlf = text.includes('\r\n') && text.search(LONE_LF) === -1;
  return {
    text,
    newline: text[text.indexOf('\n') - 1] === '\r' ? '\r\n' : '\n',
    encoding: isWide ? 'UTF-16' : 'UTF-8',
    toBytes: (changed) => {
      const content = bom + (isAllCrlf ? changed.replace(LONE_LF, '\r\n') : changed);
      return isWide ? inOrder(Buffer.from(content, 'utf16le')) : encodeExactly(content);
    },
  };
}

/**
 * Adds lines before and after the content of a file, and changes nothing else.
 * @param lines - Whole lines that end with \n. They get the line ends of the file.
 */
export function withLines(bytes: Buffer, lines: { readonly first?: string; readonly last?: string }): Buffer {
  const file = editable(bytes);
  const { first = '', last = '' } = lines;
  const isOpen = last !== '' && /[^\n]/.test(file.text.slice(-1));
  const added = (text: string): string => text.replaceAll('\n', file.newline);
  return file.toBytes(added(first) + file.text + added(isOpen ? `\n${last}` : last));
}

/**
 * A byte that is not part of a UTF-8 character, as decodeExactly() represents it: a lone surrogate. Valid UTF-8 never
 * decodes to one.
 */
export const FOREIGN_BYTE = /[\uDC80-\uDCFF]/u;

const FOREIGN_BASE = 0xdc00;

/** Decodes UTF-8, and keeps the bytes of other encodings, such as Latin-1, so that encodeExactly() can restore them. */
export function decodeExactly(bytes: Buffer): string {
  if (isUtf8(bytes)) return bytes.toString('utf8');
  return bytes
    .toString('latin1')
    .replace(
      /[\xC2-\xDF][\x80-\xBF]|[\xE0-\xEF][\x80-\xBF]{2}|[\xF0-\xF4][\x80-\xBF]{3}|[\x80-\xFF]/g,
      (found) => {
        const part = found.length > 1 ? Buffer.from(found, 'latin1') : undefined;
        if (part !== undefined && isUtf8(part)) return part.toString('utf8');
        return found.replace(/[^]/g, (byte) => String.fromCharCode(FOREIGN_BASE + byte.charCodeAt(0)));
      },
    );
}

export function encodeExactly(text: string): Buffer {
  if (!FOREIGN_BYTE.test(text)) return Buffer.from(text, 'utf8');
  const latin1 = text.replace(/[^\p{ASCII}]/gu, (character) =>
    FOREIGN_BYTE.test(character)
      ? String.fromCharCode(character.charCodeAt(0) - FOREIGN_BASE)
      : Buffer.from(character, 'utf8').toString('latin1'),
  );
  return Buffer.from(latin1, 'latin1');
}
