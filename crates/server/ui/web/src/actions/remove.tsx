// Removes networks, secrets and configs. If services use the object, its name must be typed; the managers then reject the removal with a reason.
import { call } from "../core/api.ts";
import { store } from "../core/store.ts";
import { confirmAction } from "../parts/dialog.tsx";
import { toast } from "../parts/toast.tsx";
import { docker } from "./command.ts";

export type Removable = "network" | "secret" | "config";

const FIELDS = { network: "Networks", secret: "Secrets", config: "Configs" } as const;

/** `named` are the IDs of services whose labels name the object. */
export function removeObject(kind: Removable, row: { ID: string; Name: string }, named: readonly string[] = []): void {
  const users = [...store.Services.values()].filter((s) => s[FIELDS[kind]]?.includes(row.ID) || named.includes(s.ID));
  const running = users.some((s) => store.summary(s.ID).running > 0);
  confirmAction({
    title: `Remove the ${kind} ${row.Name}?`,
    label: "Remove",
    danger: true,
    typed: running ? row.Name : undefined,
    command: docker(kind, "rm", row.Name),
    children: <p>{users.length > 0 ? `Used by ${users.slice(0, 10).map((s) => s.Name).join(", ")}${users.length > 10 ? " and others" : ""}.` : "No service uses it."} This cannot be undone.</p>,
    run: async () => {
      await call("DELETE", `/${kind}s/${row.ID}`);
      toast(`${row.Name} is removed.`);
    },
  });
}
