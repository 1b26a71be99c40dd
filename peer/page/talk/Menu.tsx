import { type ParentProps, onCleanup, onMount } from "solid-js";
import { RIGHTWARD } from "../i18n";
import { closeOnBack } from "../ui/back";
import { Icon } from "../ui/Icon";
import { focusNext } from "./focus";

const MARGIN_PX = 6;
const STEPS: Record<string, number> = { ArrowDown: 1, ArrowRight: RIGHTWARD, ArrowUp: -1, ArrowLeft: -RIGHTWARD };

/** A menu beside `anchor`, open for as long as it is rendered. It gives the focus back before an item acts. */
export function Menu(props: ParentProps<{ label: string; anchor: HTMLElement; onClose: () => void }>) {
  const { anchor, onClose } = props;
  let menu!: HTMLDivElement;
  const items = () => [...menu.querySelectorAll("button")];
  const giveBack = () => anchor.focus({ preventScroll: true });
  closeOnBack(onClose);
  function place() {
    const [at, own] = [anchor.getBoundingClientRect(), menu.getBoundingClientRect()];
    const top =
      at.bottom + own.height + MARGIN_PX < innerHeight ? at.bottom : Math.min(at.top, innerHeight) - own.height;
    menu.style.top = `${Math.max(top, MARGIN_PX)}px`;
    menu.style.left = `${Math.max(at.left < innerWidth / 2 ? at.left : at.right - own.width, MARGIN_PX)}px`;
  }
  // An item can appear after the menu has opened.
  const sized = new ResizeObserver(place);
  onCleanup(() => sized.disconnect());
  onMount(() => {
    menu.showPopover();
    place();
    sized.observe(menu);
    items()[0]?.focus();
  });

  function pressed(event: KeyboardEvent) {
    if (event.key in STEPS) focusNext(items(), STEPS[event.key]);
    else if (event.key === "Escape" || event.key === "Tab") (giveBack(), onClose());
    else return;
    event.preventDefault();
  }

  return (
    <div
      ref={menu}
      class="talk-menu"
      popover="auto"
      role="menu"
      aria-label={props.label}
      onToggle={(event) => event.newState === "closed" && onClose()}
      onKeyDown={pressed}
      on:click={{ capture: true, handleEvent: giveBack }}
      onClick={onClose}
    >
      {props.children}
    </div>
  );
}

export const Item = (props: ParentProps<{ icon?: string; danger?: boolean; act: () => unknown }>) => (
  <button type="button" role="menuitem" class="quiet" classList={{ danger: props.danger }} onClick={() => props.act()}>
    {props.icon && <Icon path={props.icon} />}
    <span>{props.children}</span>
  </button>
);
