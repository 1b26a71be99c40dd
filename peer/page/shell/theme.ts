import { remembered } from "../ui/remembered";

export const THEMES = ["auto", "light", "dark"];
const [chosen, remember] = remembered("theme");

export const theme = () => chosen() ?? "auto";
export const applyTheme = () => void (document.documentElement.dataset.theme = theme());

export function chooseTheme(name: string) {
  remember(name);
  applyTheme();
}
