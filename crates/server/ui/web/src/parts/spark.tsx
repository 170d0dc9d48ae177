// A small chart for lists: the latest samples of a value, without axes.

const WIDTH = 48;
const HEIGHT = 16;

/** Draws nothing until there are three samples. The scale begins at 0. */
export function Spark({ values }: { values: readonly number[] }) {
  if (values.length < 3) return null;
  // Below a tenth of a core, differences are noise.
  const top = Math.max(0.1, 1.25 * Math.max(...values));
  const points = values.map((v, i) => `${((i / (values.length - 1)) * WIDTH).toFixed(1)},${(HEIGHT - 1 - (v / top) * (HEIGHT - 2)).toFixed(1)}`);
  return (
    <svg class="spark" width={WIDTH} height={HEIGHT} viewBox={`0 0 ${WIDTH} ${HEIGHT}`} aria-hidden="true">
      <polyline points={points.join(" ")} />
    </svg>
  );
}
