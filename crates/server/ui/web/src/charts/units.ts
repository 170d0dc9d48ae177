// The values of charts as text.
import { bytes, percent } from "../core/format.ts";
import type { Unit } from "./plot.ts";

const plain = (value: number) => value.toLocaleString("en", { maximumFractionDigits: 2 });

export const FORMATS: Record<Unit, (value: number) => string> = { cpu: percent, memory: bytes, count: plain, tasks: plain };
