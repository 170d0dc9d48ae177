// Actions as commands for a shell, ready to copy. Pure functions.

/** Quotes a word for a shell, if necessary. */
export function quote(word: string): string {
  return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`;
}

/** A command of the `docker` client, which `skep` understands as well. */
export function docker(...words: readonly string[]): string {
  return ["docker", ...words.map(quote)].join(" ");
}

/** A command that only Skep's client has. */
export function skep(...words: readonly string[]): string {
  return ["skep", ...words.map(quote)].join(" ");
}
