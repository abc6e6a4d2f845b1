/** A client chooses this text, and an administrator pastes it. So all but harmless characters are escaped. */
export function literal(text: string): string {
  const escaped = text.replace(
    /[^\w.:=+/-]/gu,
    (one) => `\\U${(one.codePointAt(0) ?? 0).toString(16).padStart(8, '0')}`,
  );
  return `${escaped === text ? '' : 'E'}'${escaped}'`;
}
