// Entry of the page.
//
// To add a screen:
// 1. Write a component in `src/screens/` or next to this file. It reads rows from `store` and calls `useStore("Services", …)`, which draws it
//    again when these tables change, at most once per frame. `List` shows rows of any number with filter, sorting and keys.
// 2. Add a line to `SCREENS` in `screens.tsx`. Links are normal `<a href={href("services", name)}>`.
// 3. Send requests with `get` and `call` (core/api.ts); changes go through `confirmAction` (parts/dialog.tsx), which shows Docker's error text.
//    Show buttons that change something only if `mayChange()`.
// 4. Styles use the variables at the head of `app.css`. Inline styles only as objects (`style={{ width }}`): the page's policy forbids others.
// 5. `npm run mock` serves the page with synthetic tables; `npm run build` writes `crates/server/ui/dist`, which is committed.
import { render } from "preact";
import "./app.css";
import { listen } from "./core/keys.ts";
import { followLinks, href, param, path } from "./core/url.ts";
import { Page } from "./page.tsx";

// The map was the first screen, and links to it have its parameters.
if (path() === "/" && ["group", "colour", "q"].some(param)) history.replaceState(null, "", href("map") + location.search + location.hash);
listen();
followLinks();
const root = document.getElementById("app");
if (root) render(<Page />, root);
