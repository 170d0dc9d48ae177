// Filters of lists: words and `name:value` pairs, all of which must match. A minus excludes. Pure functions.

export interface Term {
  not: boolean;
  /** Name of a field, or empty for a word that may match any text. */
  field: string;
  value: string;
}

/** Fields of a row: texts for `field:value`. Words match any of them. */
export type Fields = Record<string, string | readonly string[]>;

/** Reads `state:bad stack:shop -web "two words"`. */
export function parseFilter(text: string): Term[] {
  const terms: Term[] = [];
  for (const [whole] of text.toLowerCase().matchAll(/(?:[^\s"]|"[^"]*"?)+/g)) {
    const not = whole.startsWith("-") && whole.length > 1;
    const word = (not ? whole.slice(1) : whole).replaceAll('"', "");
    const at = word.search(/[:=]/);
    // `web:` while typing the value must not hide everything.
    if (at > 0 && at === word.length - 1) continue;
    terms.push(at > 0 ? { not, field: word.slice(0, at), value: word.slice(at + 1) } : { not, field: "", value: word });
  }
  return terms;
}

function holds(term: Term, fields: Fields): boolean {
  const has = (value: string | readonly string[]) =>
    typeof value === "string" ? value.toLowerCase().includes(term.value) : value.some((v) => v.toLowerCase().includes(term.value));
  if (!term.field) return Object.values(fields).some(has);
  const field = fields[term.field];
  // An unknown field is part of a word, as in an image `nginx:1.27` or a port `80:8080`.
  if (field === undefined) return Object.values(fields).some((v) => [v].flat().some((t) => t.toLowerCase().includes(`${term.field}:${term.value}`)));
  return has(field);
}

export function matches(terms: readonly Term[], fields: () => Fields): boolean {
  if (terms.length === 0) return true;
  const all = fields();
  return terms.every((term) => holds(term, all) !== term.not);
}

/** Compares values for sorting. Texts that contain numbers, such as `web.10`, sort by number. */
export function compare(a: string | number, b: string | number): number {
  if (typeof a === "number" && typeof b === "number") return a - b;
  return COLLATOR.compare(String(a), String(b));
}

const COLLATOR = new Intl.Collator("en", { numeric: true });
