// Differences between two specs as a table: what was, and what will be.
import { store } from "../core/store.ts";
import type { Change, Names } from "./differences.ts";
import { nodeName } from "./traits.tsx";

export const networkName = (id: string): string => store.Networks.get(id)?.Name ?? id;
export const NAMES: Names = { network: networkName, node: nodeName };

export function Changes({ list, none }: { list: readonly Change[]; none: string }) {
  if (list.length === 0) return <p class="soft">{none}</p>;
  return (
    <table class="d-changes" aria-label="Changes">
      <tbody>
        {list.map((c, i) => (
          <tr key={`${c.name} ${i}`}>
            <th scope="row">{c.name}</th>
            <td>
              {c.note}
              {c.old && <del>{c.old}</del>}
              {c.old && c.new && <span class="faint" aria-hidden="true"> → </span>}
              {c.new && <ins>{c.new}</ins>}
            </td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}
