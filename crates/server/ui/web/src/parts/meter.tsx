// A share as a bar with its text.

/** Above this share, the bar has the colour of a warning. */
const HIGH = 0.9;

export function Meter({ share, text, mark }: { share: number; text: string; mark?: number | undefined }) {
  return (
    <span class="meter">
      <span class="bar" aria-hidden="true">
        <i class={share > HIGH ? "high" : undefined} style={{ width: `${Math.min(100, share * 100)}%` }} />
        {mark !== undefined && mark > 0 && <em style={{ left: `${Math.min(100, mark * 100)}%` }} />}
      </span>
      <span>{text}</span>
    </span>
  );
}
