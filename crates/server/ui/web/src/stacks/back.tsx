// Returns a stack to an earlier deploy. The confirmation shows the managers' plan with its questions; they carry it out as a deploy.
import { call } from "../core/api.ts";
import { count } from "../core/format.ts";
import { refresh } from "../core/polled.ts";
import { setParams } from "../core/url.ts";
import { skep } from "../actions/command.ts";
import { confirmAction } from "../parts/dialog.tsx";
import { toast } from "../parts/toast.tsx";
import { NAMES } from "../service/changes.tsx";
import { Differences, present, specs } from "./deploys.tsx";
import { compareStates, moment, stateAt, type Deploy, type State } from "./history.ts";

/** Response of `POST /skep/v1/stacks/NAME/plan`. */
interface Plan {
  Remove: string[];
  Services: { Name: string; Change: string }[];
  Questions: string[];
  Warnings: string[];
}

export async function goBack(stack: string, deploy: Deploy, history: readonly Deploy[]): Promise<void> {
  const path = `/skep/v1/stacks/${encodeURIComponent(stack)}`;
  let now: State;
  let plan: Plan;
  try {
    [now, plan] = await Promise.all([present(stack).then(specs), call<Plan>("POST", `${path}/plan`, { Rollback: { Deploy: deploy.ID, Prune: true } })]);
  } catch (error) {
    return toast(String(error instanceof Error ? error.message : error), { bad: true });
  }
  const removed = plan.Remove;
  const work = [...removed, ...plan.Services.filter((s) => s.Change !== "keep").map((s) => s.Name)];
  if (work.length === 0) return toast([`No service of ${stack} would change.`, ...plan.Warnings].join(" "));
  const list = compareStates(now, stateAt(history, deploy.ID, now), NAMES).filter((d) => work.includes(d.name));
  const isRisky = removed.length + plan.Questions.length > 0;
  confirmAction({
    title: `Return ${stack} to the deploy of ${moment(deploy.Time)}?`,
    label: `Change ${count(work.length, "service")}`,
    danger: isRisky,
    typed: isRisky ? stack : undefined,
    command: skep("stack", "rollback", ...(removed.length > 0 ? ["--prune"] : []), stack, deploy.ID),
    children: (
      <>
        <div class="d-scrolled"><Differences stack={stack} list={list} /></div>
        {plan.Questions.map((question) => <p key={question} class="error">{question}</p>)}
        {plan.Warnings.map((warning) => <p key={warning} class="waiting">{warning}</p>)}
      </>
    ),
    run: async () => {
      await call("POST", `${path}/apply`, { Rollback: { Deploy: deploy.ID, Prune: removed.length > 0 }, Accepted: plan.Questions });
      refresh();
      toast(`The rollback of ${stack} has begun.`);
      setParams({ tab: "deploy", deploy: "", with: "" });
    },
  });
}
