// Names for the `@` that stands before the caret.

import { createMemo, createSignal } from "solid-js";
import type { MemberView } from "../api";
import { UNSPACED_SCRIPTS, fold } from "../text/fold";
import { COMPLETIONS_MAX } from "./limits";

/** An `@` directly after a letter belongs to a mail address, except in scripts without spaces. */
const BEGUN = new RegExp(String.raw`(?:^|[^\p{L}\p{N}]|[${UNSPACED_SCRIPTS}])[@＠]([\p{L}\p{M}\p{N}._-]*)$`, "u");

export function createCompletion(box: () => HTMLTextAreaElement, members: () => MemberView[], changed: () => void) {
  const [begun, setBegun] = createSignal<string>();
  const [index, setIndex] = createSignal(0);
  const choices = createMemo(() => {
    const typed = begun();
    if (typed === undefined) return [];
    const fits = (it: MemberView) =>
      [it.login_name, ...it.display_name.split(" ")].some((name) => fold(name).startsWith(fold(typed)));
    return members()
      .filter(fits)
      .sort((a, b) => a.login_name.localeCompare(b.login_name))
      .slice(0, COMPLETIONS_MAX);
  });
  const chosen = (): MemberView | undefined => choices()[index()];
  const close = () => setBegun();

  function take(member: MemberView) {
    const end = box().selectionStart;
    box().setRangeText(`${member.login_name} `, end - begun()!.length, end, "end");
    changed();
  }

  /** Whether the key was for the list. Behind a name that is complete, Enter is not. */
  function pressed({ key, shiftKey }: KeyboardEvent): boolean {
    const [member, count] = [chosen(), choices().length];
    if (!member || shiftKey) return (close(), false);
    if (key === "ArrowDown" || key === "ArrowUp") setIndex((index() + (key === "ArrowUp" ? count - 1 : 1)) % count);
    else if (key === "Tab" || (key === "Enter" && member.login_name !== begun())) take(member);
    else return (close(), key === "Escape");
    return true;
  }

  const look = () => (setIndex(0), setBegun(box().value.slice(0, box().selectionStart).match(BEGUN)?.[1]));
  return { choices, index, chosen, look, close, take, pressed };
}
