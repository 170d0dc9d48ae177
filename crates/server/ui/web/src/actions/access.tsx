// Access of a team to the page that the managers serve: links for colleagues, and the sessions that were begun with them.
import { useEffect, useState } from "preact/hooks";
import { call, get } from "../core/api.ts";
import { Ago } from "../parts/ago.tsx";
import { Copy } from "../parts/copy.tsx";
import { openDialog } from "../parts/dialog.tsx";

/** A link, or the session that was begun with it. */
interface Access {
  ID: string;
  Role: "admin" | "viewer";
  ExpiresAt: string;
  /** Absent until the link is used. */
  OpenedAt?: string | null;
  /** Address of the browser. */
  Address?: string;
}

interface Link extends Access {
  Url: string;
  /** SHA-256 of the certificate, if browsers cannot verify it. */
  Fingerprint?: string | null;
}

const HOUR = 3600;
const TIMES: readonly [hours: number, label: string][] = [[1, "1 hour"], [8, "8 hours"], [24, "1 day"], [24 * 7, "7 days"]];

export function openAccess(): void {
  openDialog("Access for a team", (close) => <Team close={close} />);
}

function Team({ close }: { close: () => void }) {
  const [all, setAll] = useState<Access[]>([]);
  const [link, setLink] = useState<Link>();
  const [error, setError] = useState("");
  const load = () => get<Access[]>("/skep/v1/ui/sessions").then(setAll);
  const attempt = (work: Promise<unknown>) => work.then(() => setError(""), (cause) => setError(String(cause.message ?? cause)));
  useEffect(() => void attempt(load()), []);
  const create = (role: string, hours: number) =>
    attempt(call<Link>("POST", "/skep/v1/ui/links", { Role: role, Lifetime: hours * HOUR * 1e9 }).then((next) => { setLink(next); return load(); }));
  return (
    <>
      <h2>Access for a team</h2>
      <NewLink create={create} />
      {link && (
        <div class="d-forecast" role="status">
          <p>This link works once, in one browser:</p>
          <Copy text={link.Url} />
          {link.Fingerprint && <p class="soft d-break">The browser will warn about the manager's own certificate. Its SHA-256 fingerprint is {link.Fingerprint}</p>}
        </div>
      )}
      {error && <p class="error" role="alert">{error}</p>}
      <ul class="d-access" aria-label="Links and sessions">
        {all.map((a) => (
          <li key={a.ID}>
            <b>{a.Role}</b>
            <span class="soft">{a.OpenedAt ? <>{a.Address}, since <Ago time={a.OpenedAt} ago={false} /></> : "link, not used yet"}</span>
            <span class="space" />
            <button type="button" aria-label={`${a.OpenedAt ? "End session" : "Remove link"} ${a.ID}`} onClick={() => attempt(call("DELETE", `/skep/v1/ui/sessions/${a.ID}`).then(load))}>
              {a.OpenedAt ? "End" : "Remove"}
            </button>
          </li>
        ))}
      </ul>
      <div class="buttons"><button type="button" onClick={close}>Close</button></div>
    </>
  );
}

function NewLink({ create }: { create: (role: string, hours: number) => void }) {
  const [role, setRole] = useState("viewer");
  const [hours, setHours] = useState(8);
  return (
    <>
      <div class="d-compare">
        <select aria-label="Rights" value={role} onChange={(e) => setRole(e.currentTarget.value)}>
          <option value="viewer">Read only</option>
          <option value="admin">Everything</option>
        </select>
        <select aria-label="Duration" value={String(hours)} onChange={(e) => setHours(Number(e.currentTarget.value))}>
          {TIMES.map(([value, label]) => <option key={value} value={value}>{label}</option>)}
        </select>
        <button type="button" class="main" onClick={() => create(role, hours)}>Create a link</button>
      </div>
      <Copy text={`skep ui link --role ${role} --for ${hours}h`} />
    </>
  );
}
