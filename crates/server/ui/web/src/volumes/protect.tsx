// The setting of `skep protect`: its state, and the same changes as the command makes.
import { skep } from "../actions/command.ts";
import type { Json } from "../actions/spec.ts";
import { call, get } from "../core/api.ts";
import { refresh } from "../core/polled.ts";
import { mayChange } from "../core/session.ts";
import { Ago } from "../parts/ago.tsx";
import { Copy } from "../parts/copy.tsx";
import { confirmAction, first, openDialog } from "../parts/dialog.tsx";
import { Mark } from "../parts/mark.tsx";
import { toast } from "../parts/toast.tsx";
import type { FullService } from "../service/full.ts";
import { useProtection } from "./rows.ts";

/** Labels of the swarm; see `skep_options::protect`. */
export const PREFIX = "com.skep.protect.";
/** More do not fit in a message. */
const MAX_WARNINGS = 2;

export function ProtectionNotice() {
  const { value, error } = useProtection();
  if (!value || error) return error ? <p class="notice bad" role="alert">The protection is unknown: {error}</p> : null;
  const { IsProtected, Target, Time, Error, IsRehearsal } = value;
  return (
    <section class="notice d-protection" aria-label="Protection">
      <p>
        <Mark kind={Error ? "failed" : Target && !IsRehearsal ? "running" : "waiting"} label="" />{" "}
        {!IsProtected && <><b>Protection is off.</b> Only services with their own labels have standbys and backups.</>}
        {IsProtected && <><b>Protection is on.</b> Services with volumes get standbys{Target ? `, and nightly backups in ${Target}.` : ", but no backups."}</>}
        {Target && Time && <> Their versions, secrets and images were last backed up <Ago time={Time} />.</>}
        {IsRehearsal && <span class="waiting"> This swarm is a rehearsal, or its recovery has not ended, so it makes no backups.</span>}
        {Error && <span class="failed"> The backup of the stacks has failed: {Error}</span>}
      </p>
      {mayChange() && (
        <span class="buttons">
          {!IsProtected && <button type="button" onClick={turnOn}>Protect…</button>}
          {!Target && <button type="button" onClick={explainBackups}>Add backups…</button>}
          {IsProtected && <button type="button" onClick={() => turnOff(!!Target)}>Turn off…</button>}
        </span>
      )}
    </section>
  );
}

function turnOn(): void {
  confirmAction({
    title: "Give all stacks standbys?",
    label: "Protect",
    outlasts: true,
    command: skep("protect"),
    children: <p>Each volume gets a copy on a second node, which takes over if the first one fails. This also applies to later services. A standby is not a backup.</p>,
    run: () => change(true),
  });
}

function turnOff(hasBackups: boolean): void {
  confirmAction({
    title: "Turn off the protection?",
    label: "Turn off",
    danger: true,
    outlasts: true,
    typed: "off",
    command: skep("protect", "--off"),
    children: <p>Services get no further standbys and backups, unless their labels request them.{hasBackups && " The existing backups stay. The swarm forgets their key, so only your key file opens them."}</p>,
    run: () => change(false),
  });
}

/** The key file must be safe on the user's disk before the first backup needs it. A browser cannot confirm that. */
function explainBackups(): void {
  openDialog("Add backups", (close) => (
    <>
      <h2>Add backups</h2>
      <p>Run this on your computer, with the <code>--host</code> or context of this swarm, and with the access keys of the bucket in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY:</p>
      <Copy text="skep protect --to s3://BUCKET/PREFIX" />
      <p>The target can also be a directory that all nodes have mounted. The command writes skep-recovery.key below ~/.config/skep. Keep a copy outside of these servers: nothing can be restored without it.</p>
      <div class="buttons"><button type="button" ref={first} onClick={close}>Close</button></div>
    </>
  ));
}

/** Changes the setting. The managers answer when all services have it. */
async function change(isOn: boolean): Promise<void> {
  const { Version, Spec } = await get<{ Version: { Index: number }; Spec: Json }>("/swarm");
  const labels = { ...(Spec["Labels"] as Record<string, string> | undefined) };
  const secret = labels[`${PREFIX}secret`];
  // Another user may have named a target since the dialog was opened.
  if (isOn) labels[`${PREFIX}to`] ??= "none";
  else for (const name of ["to", "secret", "since"]) delete labels[PREFIX + name];
  await call("POST", `/swarm/update?version=${Version.Index}`, { ...Spec, Labels: labels });
  refresh();
  const warnings = (await get<FullService[]>("/services")).flatMap(({ Spec, Protection }) => [
    ...(Protection?.NoBackups ? [`${Spec["Name"]} gets no backups: ${Protection.NoBackups}.`] : []),
    ...(Protection?.NoStandby ? [`${Spec["Name"]} gets no standby: ${Protection.NoStandby}.`] : []),
    ...(Protection?.Tie ? [`${Spec["Name"]} fails over only with skep volume use: ${Protection.Tie}.`] : []),
  ]);
  // The managers refuse this if a label of a service names the secret, which must then stay.
  for (const name of secret && !isOn ? [secret, `${secret}-stacks`] : []) await call("DELETE", `/secrets/${encodeURIComponent(name)}`).catch(() => {});
  const more = warnings.length > MAX_WARNINGS ? [`skep protect prints all ${warnings.length} warnings.`] : [];
  toast([`Protection is ${isOn ? "on" : "off"}.`, ...warnings.slice(0, MAX_WARNINGS), ...more].join(" "));
}
