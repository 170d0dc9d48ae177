// The filter of a log: a regular expression and a level. Pure functions.
import { levelOf, plain, type Level, type LogLine } from "./line.ts";
import type { Test } from "./buffer.ts";

const RANK: Record<Level, number> = { error: 0, warn: 1, info: 2, debug: 3 };

/** Reads a regular expression. Capital letters make it exact, as in many editors. */
export function expression(text: string): RegExp | undefined | Error {
  if (!text) return undefined;
  try {
    return new RegExp(text, /\p{Lu}/u.test(text.replace(/\\./g, "")) ? "u" : "iu");
  } catch {
    try {
      // Without `u`, more expressions are valid, for example those with a needless backslash.
      return new RegExp(text, "i");
    } catch (error) {
      return error instanceof Error ? error : new Error(String(error));
    }
  }
}

/** A test for lines, or `undefined` if all lines pass. `level` is the least important level that passes; lines without a level pass as `info`. */
export function lineTest(pattern: RegExp | undefined, level: Level | ""): Test | undefined {
  if (!pattern && !level) return undefined;
  return (line: LogLine) =>
    (!pattern || pattern.test(plain(line.Line))) &&
    (!level || RANK[levelOf(line.Line) ?? "info"] <= RANK[level]);
}

/** Splits a text at the matches of a pattern: every second piece matches. */
export function marked(text: string, pattern: RegExp | undefined): string[] {
  if (!pattern) return [text];
  const out: string[] = [];
  let from = 0;
  for (const match of text.matchAll(new RegExp(pattern.source, `${pattern.flags}g`))) {
    if (!match[0]) continue;
    out.push(text.slice(from, match.index), match[0]);
    from = match.index + match[0].length;
    // More marks than fit on a screen.
    if (out.length > 100) break;
  }
  out.push(text.slice(from));
  return out;
}
