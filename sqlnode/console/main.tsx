// The operator's console. What it asks is answered by sqlnode/server/admin/src/console/api.rs.

import "../../proto/pages/base.css";
import "uplot/dist/uPlot.min.css";
import "./console.css";
import { Show, render } from "solid-js/web";
import { followLoginLink, ticket } from "./api";
import { Login } from "./Login";
import { Shell } from "./Shell";

followLoginLink();
addEventListener("hashchange", followLoginLink);
render(
  () => (
    <Show when={ticket()} fallback={<Login />}>
      <Shell />
    </Show>
  ),
  document.body,
);
