// Error texts as people read them: without the words of protocols, and with the cause first. Pure functions.

/** The text without what only programs need. A number that counts down is no part of an error: with it, equal errors look different. */
export function plainError(text: string): string {
  return text.replace(/\brpc error: code = \w+ desc = /g, "").replace(/; the next attempt is possible in \d+ s/, "").replace(/^task: /, "");
}

/** The text with the names of objects in place of their IDs. */
export function withNames(text: string, ...tables: ReadonlyMap<string, { Name: string }>[]): string {
  return text.replace(/\b[0-9a-z]{25}\b/g, (id) => tables.find((table) => table.has(id))?.get(id)?.Name ?? id);
}

/** Causes at the end of long texts, and what they mean. */
const CAUSES: readonly [RegExp, (...found: string[]) => string][] = [
  [/\blookup ([^\s:]+)(?: on \S+)?: no such host/, (host) => `cannot find the host ${host}`],
  [/\bdial tcp ([^\s]+): connect: connection refused/, (address) => `${address} refuses connections`],
  [/\bdial tcp ([^\s]+): (?:connect: )?(?:i\/o timeout|connection timed out)/, (address) => `${address} does not answer`],
  [/^non-zero exit \((\d+)\)(.*)/s, (code, more) => `exit ${code}${more}`],
  [/^no suitable node \((.+)\)$/, (reason) => reason],
];

/** An error for lists, which have room for one line. Show the full text on request. */
export function shortError(error: string): string {
  const text = plainError(error);
  for (const [pattern, words] of CAUSES) {
    const found = pattern.exec(text);
    if (found) return words(...found.slice(1));
  }
  return text;
}
