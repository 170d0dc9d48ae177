// The latest deploy of the managers: its steps as they happen, the logs of failed tasks, its differences, and the way back.
import { useMemo } from "preact/hooks";
import { call } from "../core/api.ts";
import { duration, seconds } from "../core/format.ts";
import { refresh } from "../core/polled.ts";
import { mayChange } from "../core/session.ts";
import { store } from "../core/store.ts";
import { href, setParams } from "../core/url.ts";
import { Ago } from "../parts/ago.tsx";
import { confirmAction } from "../parts/dialog.tsx";
import { Mark } from "../parts/mark.tsx";
import { findService } from "../service/screen.tsx";
import { NAMES } from "../service/changes.tsx";
import { LastLines } from "../service/trouble.tsx";
import { goBack } from "./back.tsx";
import { deployPath, Differences, type Past } from "./deploys.tsx";
import { compareStates, hasFailed, ownName, stateAt } from "./history.ts";
import { OUTCOMES, stepState, type Rollout, type Step } from "./steps.ts";

/** Lines of a failed task's log. They have room for a stack trace. */
const LINES = 30;

/** One line above the other tabs, while a deploy runs or after it has failed. */
export function RolloutNotice({ rollout }: { rollout: Rollout }) {
  if (rollout.State === "succeeded") return null;
  const [kind, text] = OUTCOMES[rollout.State];
  return (
    <p class={`notice d-break${hasFailed(rollout) ? " bad" : ""}`} role="note">
      <Mark kind={kind} label="" /> <b>{text}</b>{rollout.Errors[0] && `: ${rollout.Errors[0]}`}{" "}
      <button type="button" class="d-link" onClick={() => setParams({ tab: "deploy", q: "", sort: "" })}>steps</button>
    </p>
  );
}

export function RolloutTab({ stack, rollout, past: { history, now } }: { stack: string; rollout: Rollout; past: Past }) {
  const { ID, StartedAt, EndedAt, Steps } = rollout;
  const [kind, text] = OUTCOMES[rollout.State];
  const earlier = history.filter((d) => seconds(d.Time) < seconds(StartedAt));
  const good = earlier.find((d) => !hasFailed(d));
  const differences = useMemo(() => {
    if (!history.some((d) => d.ID === ID)) return [];
    return compareStates(earlier[0] ? stateAt(history, earlier[0].ID, now) : new Map(), stateAt(history, ID, now, true), NAMES);
  }, [history, now, ID]);
  return (
    <div class="d-page">
      <div class="d-compare">
        <h2 aria-live="polite"><Mark kind={kind} label="" /> {text}</h2>
        <span class="soft">began <Ago time={StartedAt} />{EndedAt && `, took ${duration(seconds(EndedAt) - seconds(StartedAt))}`}</span>
        <span class="space" />
        {mayChange() && rollout.State === "running" && <button type="button" onClick={() => cancel(stack)}>Cancel the deploy…</button>}
        {mayChange() && EndedAt && good && <button type="button" onClick={() => void goBack(stack, good, history)}>Roll back…</button>}
      </div>
      {rollout.Errors.filter((error) => !Steps.some((step) => step.Error.includes(error))).map((error, i) => <p key={i} class="error">{error}</p>)}
      <ol class="d-steps" aria-label="Steps">{Steps.map((step) => <StepRow key={`${step.Service} ${step.Change}`} stack={stack} step={step} all={Steps} />)}</ol>
      {differences.length > 0 && <section class="d-fields" aria-label="Differences"><h2>Differences</h2><Differences stack={stack} list={differences} /></section>}
    </div>
  );
}

function StepRow({ stack, step, all }: { stack: string; step: Step; all: readonly Step[] }) {
  const [kind, text] = stepState(step, all);
  const service = findService(step.Service);
  const tasks = service && kind === "starting" && !step.IsJob && store.summary(service.ID);
  const name = ownName(stack, step.Service);
  return (
    <li>
      <b><Mark kind={step.Error ? "failed" : kind} label="" /> {service ? <a href={href("services", step.Service)}>{name}</a> : name}</b>
      <div>
        {step.Error && <p class="failed">{step.Error}</p>}
        <p class="soft">{text}{tasks && `: ${tasks.running} of ${tasks.target} tasks running`}</p>
        {store.Tasks.has(step.Task) && <LastLines key={step.Task} task={step.Task} tail={LINES} />}
      </div>
    </li>
  );
}

function cancel(stack: string): void {
  confirmAction({
    title: `Cancel the deploy of ${stack}?`,
    label: "Cancel the deploy",
    danger: true,
    children: <p>Changed services return to their previous version. Changes that jobs have made to data are not undone.</p>,
    run: () => call("DELETE", deployPath(stack)).then(refresh),
  });
}
