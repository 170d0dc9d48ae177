// Numbers, sizes and durations as short texts. Pure functions.

const SIZES = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];

/** `1.1 GiB`. */
export function bytes(value: number): string {
  let unit = 0;
  let rest = value;
  while (rest >= 1000 && unit < SIZES.length - 1) {
    rest /= 1024;
    unit += 1;
  }
  return `${rest < 10 && unit > 0 ? rest.toFixed(1) : Math.round(rest)} ${SIZES[unit]}`;
}

/** Used cores as in `docker stats`: one busy core is 100 %. */
export function percent(cores: number): string {
  const value = cores * 100;
  return `${value > 0 && value < 1 ? "<1" : Math.round(value)}%`;
}

const STEPS: [limit: number, seconds: number, unit: string][] = [
  [60, 1, "s"], [3600, 60, "min"], [86_400, 3600, "h"], [86_400 * 60, 86_400, "days"], [86_400 * 730, 86_400 * 30.440, "months"],
  [Infinity, 86_400 * 365.250, "years"],
];

/** `12 s`, `4 min`, `3 days`. */
export function duration(seconds: number): string {
  const whole = Math.max(0, seconds);
  const [, size, unit] = STEPS.find(([limit]) => whole < limit) ?? [0, 1, "s"];
  const value = Math.floor(whole / size);
  return `${value} ${value === 1 ? unit.replace(/s$/, "") || "s" : unit}`;
}

/** Seconds since 1970 of a time as a number, or as text in RFC 3339. */
export function seconds(time: number | string | undefined | null): number {
  return typeof time === "number" ? time : Date.parse(time ?? "") / 1000 || 0;
}

const MOMENT = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short", year: "numeric", hour: "2-digit", minute: "2-digit", second: "2-digit" });

/** `7 Mar 2026, 14:05:09`, in the browser's time zone. The same order for everyone: 3/7 has two meanings. */
export function moment(seconds: number): string {
  return MOMENT.format(seconds * 1000);
}

/** `one task`, `3 tasks`. */
export function count(n: number, noun: string, plural = `${noun}s`): string {
  return `${n.toLocaleString("en")} ${n === 1 ? noun : plural}`;
}

/** The first 12 characters of an ID or digest, as Docker prints them. */
export function short(id: string): string {
  return id.replace(/^sha256:/, "").slice(0, 12);
}

/** The name of a task or its container without the ID at its end. */
export function withoutId(name: string): string {
  return name.replace(/\.[0-9a-z]{25}$/, "");
}
