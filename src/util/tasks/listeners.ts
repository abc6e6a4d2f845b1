/** Lets a part announce something to parts that are built after it. */
export class Listeners<T = void> {
  readonly #listeners: ((value: T) => void)[] = [];

  add(listener: (value: T) => void): void {
    this.#listeners.push(listener);
  }

  readonly tell = (value: T): void => {
    for (const listener of this.#listeners) listener(value);
  };
}
