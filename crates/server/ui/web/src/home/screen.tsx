// The first screen: the answers to three questions, the problems of nodes, the applications, and the latest changes.
import { useStore } from "../core/draw.ts";
import { nodeProblems } from "../core/problems.ts";
import { store } from "../core/store.ts";
import { Copy } from "../parts/copy.tsx";
import { FirstService } from "../parts/first.tsx";
import { Problems } from "../parts/problems.tsx";
import { Answers } from "./answers.tsx";
import { Applications } from "./applications.tsx";
import { Latest } from "./latest.tsx";

export function Home() {
  useStore("Services");
  const isEmpty = store.Services.size === 0;
  return (
    <div class="home">
      {!isEmpty && <div class="answers"><Answers /></div>}
      <Problems find={nodeProblems} />
      {isEmpty ? <div class="empty"><FirstService /><p>To deploy an application, run this next to its Compose file:</p><Copy text="skep up" /></div> : <Applications />}
      <Latest />
    </div>
  );
}
