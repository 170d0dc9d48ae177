// Components that the first view does not need. They are loaded as soon as it is drawn, so that no click waits for them.
import type { ComponentType } from "preact";
import { useEffect, useState } from "preact/hooks";
import { again } from "../core/request.ts";

export const details = () => again(() => import("../details.tsx"));

/** Returns a component that draws `pick` of a module once it is loaded. */
export function later<M, P extends object>(load: () => Promise<M>, pick: (module: M) => ComponentType<P>): ComponentType<P> {
  let loaded: ComponentType<P> | undefined;
  return (props: P) => {
    const [, draw] = useState(0);
    const [error, setError] = useState("");
    useEffect(() => {
      if (loaded) return;
      load().then((module) => {
        loaded = pick(module);
        draw((n) => n + 1);
      }, (cause) => setError(String(cause)));
    }, []);
    const Found = loaded;
    if (Found) return <Found {...props} />;
    // After an upgrade of Skep, the old page may ask for a file that has changed.
    return error ? <div class="empty"><h1>This part could not be loaded</h1><p>Reload the page. {error}</p></div> : <div class="empty" aria-busy="true" />;
  };
}
