// SSH keys with which pipelines deploy one stack, as in `skep stack key`.
import { useState } from "preact/hooks";
import { skep } from "../actions/command.ts";
import { call, get } from "../core/api.ts";
import { refresh, usePolled } from "../core/polled.ts";
import { isAdmin, mayChange } from "../core/session.ts";
import { Ago } from "../parts/ago.tsx";
import { Confirm, confirmAction, first, openDialog } from "../parts/dialog.tsx";
import { Pending, Stale } from "../parts/pending.tsx";
import { Facts } from "../parts/title.tsx";
import { toast } from "../parts/toast.tsx";

const KEYS = "/skep/v1/stack-keys";

/** Row of `GET /skep/v1/stack-keys`. */
interface Key {
  ID: string;
  Stack: string;
  Previews: boolean;
  Fingerprint: string;
  Comment: string;
  Hosts: string[];
  Ports: number[];
  CreatedAt: string;
  UsedAt: string | null;
  HasServices: boolean;
  HostAccess: string[];
}

const title = (key: Key) => key.Comment || key.ID;
const rights = (key: Key) => (key.Previews ? `the previews of ${key.Stack}` : `${key.Stack} and its previews`);
const warning = (key: Key) => key.HostAccess.length > 0 && `${key.Stack} reaches its nodes, and so does the key, through ${key.HostAccess.join(", ")}.`;

/** Without `stack`, all keys, also those of stacks that are not deployed. */
export function Keys({ stack }: { stack?: string }) {
  const { value, error } = usePolled<Key[]>(isAdmin() ? KEYS : undefined, { read: get, pause: 5_000 });
  if (!isAdmin()) return <div class="empty"><p>Only admins see the keys of pipelines.</p></div>;
  if (!value) return <Pending error={error} />;
  const keys = value.filter((key) => !stack || key.Stack === stack);
  return (
    <>
      <Stale error={error} />
      <div class="d-page">
        <div class="d-compare">
          <p class="soft">With an SSH key, a pipeline deploys one stack and nothing else.{keys.length === 0 && " There is no key yet."}</p>
          <span class="space" />
          {mayChange() && <button type="button" onClick={() => openDialog("Add a key", (close) => <Add stack={stack ?? ""} close={close} />)}>Add a key…</button>}
        </div>
        {keys.map((key) => (
          <section key={key.ID} class="d-card" aria-label={title(key)}>
            <div class="d-compare">
              <h2 class="d-break">{title(key)}</h2>
              <span class="space" />
              {mayChange() && <button type="button" onClick={() => remove(key)}>Remove…</button>}
            </div>
            <Facts
              facts={[
                ["Deploys", rights(key) + (key.HasServices ? "" : " (not deployed yet)")],
                ["Further host names", key.Hosts.join(", ")],
                ["Further ports", key.Ports.join(", ")],
                ["Last used", key.UsedAt ? <Ago time={key.UsedAt} /> : "never"],
                ["Added", <Ago time={key.CreatedAt} />],
                ["Fingerprint", key.Fingerprint],
              ]}
            />
            {warning(key) && <p class="waiting">{warning(key)}</p>}
          </section>
        ))}
      </div>
    </>
  );
}

function remove(key: Key): void {
  confirmAction({
    title: `Remove the key ${title(key)}?`,
    label: "Remove",
    danger: true,
    command: skep("stack", "key", "rm", key.ID),
    children: <p>It no longer deploys {rights(key)}, and its connections end. The services keep running.</p>,
    run: () => call("DELETE", `${KEYS}/${key.ID}`).then(refresh),
  });
}

function Add(props: { stack: string; close: () => void }) {
  const [stack, setStack] = useState(props.stack);
  const [publicKey, setPublicKey] = useState("");
  const [previews, setPreviews] = useState(false);
  const [granted, setGranted] = useState("");
  const words = granted.split(/[\s,]+/).filter(Boolean);
  const isPort = (word: string) => /^\d+$/.test(word);
  const run = async () => {
    if (publicKey.includes("PRIVATE KEY")) throw new Error("This is a private key, so it was not sent. Paste the file that ends with .pub.");
    const key = await call<Key>("POST", KEYS, { Stack: stack, PublicKey: publicKey, Previews: previews, Hosts: words.filter((word) => !isPort(word)), Ports: words.filter(isPort).map(Number) });
    refresh();
    toast(`With this key, ssh://root@MANAGER deploys ${rights(key)}.`);
  };
  const flags = [...(previews ? ["--previews"] : []), ...words.flatMap((word) => [isPort(word) ? "--port" : "--host", word])];
  return (
    <Confirm title="Add a key" label="Add" close={props.close} run={run} disabled={!stack || !publicKey.trim()} command={skep("stack", "key", "add", ...flags, stack || "STACK", "deploy.pub")}>
      {!props.stack && <label class="field"><span>Stack</span><input value={stack} onInput={(e) => setStack(e.currentTarget.value)} ref={first} autocomplete="off" spellcheck={false} /></label>}
      <label class="field"><span>Public key (the contents of deploy.pub)</span><textarea rows={3} value={publicKey} onInput={(e) => setPublicKey(e.currentTarget.value)} ref={first} spellcheck={false} /></label>
      <label class="field"><span>Host names and ports besides those that the stack has</span><input value={granted} onInput={(e) => setGranted(e.currentTarget.value)} placeholder="*.example.com 8080" autocomplete="off" spellcheck={false} /></label>
      <label class="d-check"><input type="checkbox" checked={previews} onChange={(e) => setPreviews(e.currentTarget.checked)} /><span>Only the previews of the stack</span></label>
    </Confirm>
  );
}
