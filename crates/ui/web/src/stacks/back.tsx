// Returns a stack to an earlier deploy. The confirmation lists each change; the managers carry it out as a deploy.
import { call } from "../core/api.ts";
import { count } from "../core/format.ts";
import { refresh } from "../core/polled.ts";
import { setParams } from "../core/url.ts";
import { skep } from "../actions/command.ts";
import { confirmAction } from "../parts/dialog.tsx";
import { toast } from "../parts/toast.tsx";
import { networkName } from "../service/spec.tsx";
import { Differences, present, specs } from "./deploys.tsx";
import { compareStates, isMigration, moment, stateAt, type Deploy, type State } from "./history.ts";

export async function goBack(stack: string, deploy: Deploy, history: readonly Deploy[]): Promise<void> {
  let now: State;
  try {
    now = specs(await present(stack));
  } catch (error) {
    return toast(String(error instanceof Error ? error.message : error), { bad: true });
  }
  const wanted = stateAt(history, deploy.ID, now);
  const all = compareStates(now, wanted, networkName);
  const jobs = all.filter((d) => isMigration(wanted.get(d.name), history));
  const notes = jobs.map((d) => `Job ${d.name} does not run again, and its changes to data are not undone.`);
  const list = all.filter((d) => !jobs.includes(d));
  const work = list.filter((d) => d.kind !== "unknown");
  if (work.length === 0) return toast([list.length > 0 ? "The settings of that time are no longer known." : `${stack} is in this state already.`, ...notes].join(" "));
  const removed = work.filter((d) => d.kind === "removed");
  confirmAction({
    title: `Return ${stack} to the deploy of ${moment(deploy.Time)}?`,
    label: `Change ${count(work.length, "service")}`,
    danger: removed.length > 0,
    typed: removed.length > 0 ? stack : undefined,
    command: skep("stack", "rollback", ...(removed.length > 0 ? ["--prune"] : []), stack, deploy.ID),
    children: <><div class="d-scrolled"><Differences stack={stack} list={list} /></div>{notes.map((note) => <p key={note} class="waiting">{note}</p>)}</>,
    run: async () => {
      await call("POST", `/skep/v1/stacks/${encodeURIComponent(stack)}/rollback`, { Deploy: deploy.ID, Prune: removed.length > 0 });
      refresh();
      toast(`The rollback of ${stack} has begun.`);
      setParams({ tab: "deploy", deploy: "", with: "" });
    },
  });
}
