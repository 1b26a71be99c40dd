import type { Accessor } from "solid-js";
import { watched } from "./watched";

/** As in shell.css. */
const NARROW = matchMedia("(max-width: 46rem)");

/** Tracks whether the page has a phone's layout. */
export const createNarrow = (): Accessor<boolean> => watched(() => NARROW.matches, NARROW, "change");

/** Returns whether the keyboard is probably on the screen, where there is no Shift+Enter. */
export const hasTouchKeyboard = (): boolean => matchMedia("(pointer: coarse)").matches;
