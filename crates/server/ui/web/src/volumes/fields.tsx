// Fields of the dialogs that move and restore volumes.
import type { Node } from "../core/rows.ts";

/** Flags of the command line that permit more than the default, with their field in the request. */
const FLAGS = {
  "--replace": ["Replace", "Put the volume that the target already has aside for a day"],
  "--repin": ["Repin", "Change the constraints that bind the services to their node"],
  "--alone": ["Alone", "Restore only this volume, not the others of its services"],
} as const;

export type Flag = keyof typeof FLAGS;

/** The fields of a request for these flags. */
export const permits = (flags: readonly Flag[]) => Object.fromEntries(flags.map((flag) => [FLAGS[flag][0], true]));

/** Offers those of `all` that the managers have named in an error. */
export function Permissions(props: { all: readonly Flag[]; error: string; chosen: readonly Flag[]; onChange: (flags: Flag[]) => void }) {
  const { chosen, onChange } = props;
  return (
    <>
      {props.all.filter((flag) => chosen.includes(flag) || props.error.includes(flag)).map((flag) => (
        <label key={flag} class="d-check">
          <input type="checkbox" checked={chosen.includes(flag)} onChange={(e) => onChange(e.currentTarget.checked ? [...chosen, flag] : chosen.filter((f) => f !== flag))} />
          <span>{FLAGS[flag][1]} ({flag})</span>
        </label>
      ))}
    </>
  );
}

/** `none` is the text of the empty value. */
export function NodeChoice(props: { label: string; none: string; nodes: readonly Node[]; value: string; onChange: (id: string) => void }) {
  return (
    <label class="field"><span>{props.label}</span>
      <select value={props.value} onChange={(e) => props.onChange(e.currentTarget.value)}>
        <option value="">{props.none}</option>
        {props.nodes.map((n) => <option key={n.ID} value={n.ID}>{n.Name}</option>)}
      </select>
    </label>
  );
}
