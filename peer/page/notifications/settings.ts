// This browser's notification settings and permission.

import { createSignal } from "solid-js";
import { t } from "../i18n";
import { remembered } from "../ui/remembered";

export const LEVELS = {
  important: t("Mentions, whispers and pinned messages"),
  all: t("Every message"),
  off: t("Nothing"),
};
export type Level = keyof typeof LEVELS;

const [storedLevel, setLevel] = remembered("notifications.level");
export { setLevel };
export const level = (): Level => (Object.keys(LEVELS) as Level[]).find((it) => it === storedLevel()) ?? "important";

function switchOnByDefault(name: string) {
  const [stored, store] = remembered(`notifications.${name}`);
  return [() => stored() !== "off", (isOn: boolean) => store(isOn ? "on" : "off")] as const;
}
export const [playsSound, setPlaysSound] = switchOnByDefault("sound");
export const [showsText, setShowsText] = switchOnByDefault("text");
const [mayOffer, setMayOffer] = switchOnByDefault("offer");

/** The desktop app's shell notifies by itself. */
export const isDesktopApp = (): boolean => "rockpoolDesktop" in window;

const readPermission = () => ("Notification" in window ? Notification.permission : "unsupported");
const [permission, setPermission] = createSignal(readPermission());
export { permission };
// The user may change it in the browser's settings.
addEventListener("focus", () => setPermission(readPermission()));

export async function enableNotifications(): Promise<void> {
  await Notification.requestPermission();
  setPermission(readPermission());
}

const [hasMissedOne, setMissedOne] = createSignal(false);
export const noteMissedNotification = (): void => void setMissedOne(true);
/** The page offers notifications once the user has missed one, and not before. */
export const shouldOfferNotifications = (): boolean => hasMissedOne() && permission() === "default" && mayOffer();
export const declineNotifications = (): void => setMayOffer(false);
