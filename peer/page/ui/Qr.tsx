import { createMemo } from "solid-js";
import { encode } from "uqr";

/** Light modules around a code, as its standard asks. */
const QUIET_ZONE = 4;

/** Black on white in any theme: many cameras read nothing else. */
export function Qr(props: { text: string; label: string }) {
  const code = createMemo(() => encode(props.text, { border: QUIET_ZONE }));
  const squares = () => code().data.flatMap((row, y) => row.map((dark, x) => (dark ? `M${x} ${y}h1v1h-1z` : "")));
  return (
    <svg class="ui-qr" role="img" aria-label={props.label} viewBox={`0 0 ${code().size} ${code().size}`}>
      <rect width="100%" height="100%" fill="#fff" />
      <path d={squares().join("")} shape-rendering="crispEdges" />
    </svg>
  );
}
