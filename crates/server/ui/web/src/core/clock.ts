// The time of the managers. Clocks of laptops may be minutes off, and ages would be wrong.

/** Differences below this one are delays of the network, in milliseconds. */
const TOLERANCE = 2000;

let skew = 0;

/** Takes the time of a message that has just arrived. */
export function synchronize(time: string | undefined): void {
  const difference = Date.parse(time ?? "") - Date.now();
  if (Number.isNaN(difference)) return;
  if (Math.abs(difference - skew) > TOLERANCE) skew = Math.abs(difference) > TOLERANCE ? difference : 0;
}

/** Seconds since 1970 on the managers. */
export function now(): number {
  return (Date.now() + skew) / 1000;
}
