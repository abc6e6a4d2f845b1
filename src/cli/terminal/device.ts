import type { Environment } from '../../config/sources.js';

export interface Size {
  readonly columns: number;
  readonly rows: number;
}

/** A terminal that understands ANSI escape sequences. */
export interface Terminal {
  readonly hasColour: boolean;
  size(): Size;
  /** Writes without escaping. Pass foreign text through `escapeControls` first. */
  control(text: string): void;
  /**
   * Reports each resize, and each key at once and without an echo. Ctrl-C is then a key too.
   * @returns a function that ends this
   */
  listen(onResize: () => void, onKeys: (keys: string) => void): () => void;
}

/** A serial line reports the size 0. */
const USUAL_SIZE: Size = { columns: 80, rows: 24 };

/** @param input is called only when keys are needed, because opening stdin takes time */
export function terminalOf(
  output: NodeJS.WriteStream,
  input: () => NodeJS.ReadStream,
  env: Environment,
): Terminal | undefined {
  if (!output.isTTY || env['TERM'] === 'dumb') return undefined;
  return {
    hasColour: (env['NO_COLOR'] ?? '') === '',
    size: () => ({ columns: output.columns || USUAL_SIZE.columns, rows: output.rows || USUAL_SIZE.rows }),
    control: (text) => void output.write(text),
    listen(onResize, onKeys) {
      const keys = input().isTTY ? input() : undefined;
      output.on('resize', onResize);
      // A terminal that was closed causes errors. SIGHUP then ends the command.
      keys?.on('error', () => undefined);
      keys?.setRawMode(true).setEncoding('utf8').on('data', onKeys);
      return () => {
        output.off('resize', onResize);
        keys?.off('data', onKeys).setRawMode(false).pause();
      };
    },
  };
}
