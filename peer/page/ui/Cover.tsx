import { type ParentProps, onMount } from "solid-js";
import icon from "../../../proto/pages/icon.svg";

export const Brand = () => (
  <p class="ui-brand">
    <img src={icon} alt="" width="28" height="28" /> Rockpool
  </p>
);

/** A whole screen with one thing to do. The focus goes to its first field, or to its title. */
export function Cover(props: ParentProps<{ title: string }>) {
  let card!: HTMLDivElement;
  onMount(() => (card.querySelector("input") ?? card.querySelector("h1")!).focus());
  return (
    <main class="ui-cover">
      <Brand />
      <div class="card stack" ref={card}>
        <h1 tabindex="-1">{props.title}</h1>
        {props.children}
      </div>
    </main>
  );
}
