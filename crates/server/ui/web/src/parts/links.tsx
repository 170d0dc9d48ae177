// Links to services in a cell of a list.
import type { Service } from "../core/rows.ts";
import { href } from "../core/url.ts";

/** More links do not fit in a cell. */
const MAX = 12;

export function ServiceLinks({ services, none }: { services: readonly Service[]; none: string }) {
  if (services.length === 0) return <span class="faint">{none}</span>;
  return (
    <span class="service-links">
      {services.slice(0, MAX).map((s, i) => <span key={s.ID}>{i > 0 && ", "}<a href={href("services", s.Name)}>{s.Name}</a></span>)}
      {services.length > MAX && ` and ${services.length - MAX} more`}
    </span>
  );
}
