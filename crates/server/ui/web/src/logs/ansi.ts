// Colours of terminals: splits a line into pieces with a class each. Pure functions.

export interface Piece {
  text: string;
  /** Classes such as `a31 a-bold`, or empty. */
  style: string;
}

/** Lines with more changes of colour than this are cut, because each piece is an element. */
const MAX_PIECES = 200;
const ESCAPE = /\x1b(?:\[([0-?]*)[ -/]*([@-~])|\][^\x07\x1b]*(?:\x07|\x1b\\)?|[@-Z\\^_])/g;

interface State {
  color: number;
  bold: boolean;
  dim: boolean;
  italic: boolean;
  underline: boolean;
}

const PLAIN: State = { color: 0, bold: false, dim: false, italic: false, underline: false };

/** Nearest of the 8 bright colours for a colour of the palette with 256 entries. */
function reduced(index: number): number {
  if (index < 8) return 30 + index;
  if (index < 16) return 90 + index - 8;
  if (index >= 232) return index > 243 ? 37 : 90;
  const level = index - 16;
  return rgb(Math.floor(level / 36) * 51, (Math.floor(level / 6) % 6) * 51, (level % 6) * 51);
}

function rgb(r: number, g: number, b: number): number {
  const half = Math.max(r, g, b) * 0.6;
  if (Math.max(r, g, b) < 60) return 90;
  return 90 + (r > half ? 1 : 0) + (g > half ? 2 : 0) + (b > half ? 4 : 0);
}

function apply(state: State, codes: readonly number[]): State {
  let next = { ...state };
  for (let i = 0; i < codes.length; i += 1) {
    const code = codes[i] ?? 0;
    if (code === 0) next = { ...PLAIN };
    else if (code === 1) next.bold = true;
    else if (code === 2) next.dim = true;
    else if (code === 3) next.italic = true;
    else if (code === 4) next.underline = true;
    else if (code === 22) next.bold = next.dim = false;
    else if (code === 23) next.italic = false;
    else if (code === 24) next.underline = false;
    else if (code === 39) next.color = 0;
    else if ((code >= 30 && code <= 37) || (code >= 90 && code <= 97)) next.color = code;
    else if (code === 38 || code === 48) {
      const wide = codes[i + 1] === 2;
      if (code === 38) next.color = wide ? rgb(codes[i + 2] ?? 0, codes[i + 3] ?? 0, codes[i + 4] ?? 0) : reduced(codes[i + 2] ?? 0);
      i += wide ? 4 : 2;
    }
  }
  return next;
}

function style(s: State): string {
  return [s.color && `a${s.color}`, s.bold && "a-bold", s.dim && "a-dim", s.italic && "a-italic", s.underline && "a-underline"].filter(Boolean).join(" ");
}

export function pieces(line: string): Piece[] {
  if (!line.includes("\x1b")) return [{ text: line, style: "" }];
  const out: Piece[] = [];
  let state = PLAIN;
  let from = 0;
  for (const match of line.matchAll(ESCAPE)) {
    if (match.index > from) out.push({ text: line.slice(from, match.index), style: style(state) });
    from = match.index + match[0].length;
    if (match[2] === "m") state = apply(state, (match[1] || "0").split(/[;:]/).map(Number));
    if (out.length >= MAX_PIECES) break;
  }
  if (from < line.length) out.push({ text: line.slice(from).replace(ESCAPE, ""), style: style(state) });
  return out;
}
