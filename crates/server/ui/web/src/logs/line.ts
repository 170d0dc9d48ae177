// One line of a log: its level, and its fields if it is JSON. Pure functions.

/** A line of `/skep/v1/logs`. */
export interface LogLine {
  /** In UTC, without the final `Z`: texts of different precision then have the order of their times. */
  Time: string;
  Service: string;
  Task: string;
  Node?: string;
  Stream?: "stdout" | "stderr";
  Line: string;
}

export type Level = "error" | "warn" | "info" | "debug";
export const LEVELS: readonly Level[] = ["error", "warn", "info", "debug"];

const WORDS: Record<string, Level> = {
  panic: "error", fatal: "error", critical: "error", crit: "error", emerg: "error", alert: "error", error: "error", err: "error",
  warning: "warn", warn: "warn", notice: "info", info: "info", information: "info", log: "info", debug: "debug", trace: "debug", verbose: "debug",
};
/** The level stands near the beginning of a line. Further on, such words are part of the message. */
const HEAD = 120;
const FIELD = /"?(?:level|lvl|severity|loglevel)"?\s*[=:]\s*"?([a-z]+|\d+)/i;
/** Small letters count at the beginning, in brackets and before a colon. */
const WORD = /(?:^|[[(|<])(?:panic|fatal|critical|crit|emerg|error|err|warning|warn|notice|info|debug|trace|verbose)(?=$|[\s\])|>:])|\s(?:panic|fatal|critical|crit|emerg|error|err|warning|warn|notice|info|debug|trace|verbose)(?=:)/i;
/** Capital letters are unambiguous anywhere, as in `main ERROR no such file`. */
const CAPITALS = /\b(FATAL|CRITICAL|ERROR|WARNING|WARN|NOTICE|INFO|DEBUG|TRACE)\b/;

/** Levels as numbers: of bunyan and pino, and of syslog. */
function numeric(value: number): Level {
  if (value < 8) return value <= 3 ? "error" : value === 4 ? "warn" : value <= 6 ? "info" : "debug";
  return value >= 50 ? "error" : value >= 40 ? "warn" : value >= 30 ? "info" : "debug";
}

export function levelOf(line: string): Level | undefined {
  // In JSON, the level may follow a long message.
  const text = line.startsWith("{") ? line : plain(line.length > HEAD * 2 ? line.slice(0, HEAD * 2) : line).slice(0, HEAD);
  const field = FIELD.exec(text)?.[1]?.toLowerCase();
  if (field) return /^\d/.test(field) ? numeric(Number(field)) : WORDS[field];
  const word = CAPITALS.exec(text)?.[0] ?? WORD.exec(text.slice(0, 60))?.[0];
  return word ? WORDS[word.replace(/\W/g, "").toLowerCase()] : undefined;
}

const ESCAPES = /\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(?:\x07|\x1b\\)|[@-Z\\^_])/g;

/** A line without colours and other control sequences. */
export function plain(line: string): string {
  return line.includes("\x1b") ? line.replace(ESCAPES, "") : line;
}

/** The object of a JSON line, or `undefined`. A prefix such as a time may precede it. */
export function parsed(line: string): Record<string, unknown> | undefined {
  const start = line.indexOf("{");
  if (start < 0 || !line.trimEnd().endsWith("}")) return undefined;
  try {
    const value: unknown = JSON.parse(line.slice(start));
    return value && typeof value === "object" && !Array.isArray(value) ? (value as Record<string, unknown>) : undefined;
  } catch {
    return undefined;
  }
}

/** Text of an opened line: JSON with one field a line, anything else in pieces of `width` characters. */
export function expanded(line: string, width: number): string[] {
  const object = parsed(line);
  const lines = object ? JSON.stringify(object, null, 2).split("\n") : [plain(line)];
  return lines.flatMap((l) => {
    const parts: string[] = [];
    for (let at = 0; at < l.length || at === 0; at += width) parts.push(l.slice(at, at + width));
    return parts;
  });
}

const CLOCK = new Intl.DateTimeFormat("en-GB", { hour: "2-digit", minute: "2-digit", second: "2-digit" });

/** Time of day in the browser's time zone. */
export function clock(time: string): string {
  const date = Date.parse(`${time.slice(0, 23)}Z`);
  return Number.isNaN(date) ? "" : CLOCK.format(date);
}
