// The parts of the page, in the order of the sidebar.

import type { Component, ParentProps } from "solid-js";
import { Account } from "../account/Account";
import { Board } from "../board/Board";
import { Doctor } from "../doctor/Doctor";
import { Files } from "../files/Files";
import { Sharing } from "../files/Sharing";
import { t } from "../i18n";
import { Live } from "../live/Live";
import { LiveBar, Stage } from "../live/Stage";
import { PoolMap } from "../map/PoolMap";
import { People } from "../people/People";
import { Settings } from "../pools/Settings";
import { Conversation } from "../talk/Conversation";
import { Saved } from "../talk/Saved";
import { Votes } from "../talk/Votes";
import { Unsent } from "../unsent/Unsent";
import { Preferences } from "./Preferences";

/** It is at `#/` and its name in lower case. One that `stays` is hidden, not unmounted, while another is shown. */
export type Section = { path: string; name: string; icon: string; view?: Component; stays?: boolean };

const ICONS = {
  talk: "M4 5h16v11H10l-4 4v-4H4z",
  files: "M3 6h6l2 2h10v11H3z",
  board: "M4 20l1-5L16 4l4 4L9 19zM14 6l4 4",
  live: "M12 11v2M8.5 8a6 6 0 0 0 0 8M15.5 8a6 6 0 0 1 0 8M5 5a11 11 0 0 0 0 14M19 5a11 11 0 0 1 0 14",
  people: "M9 5a3 3 0 1 0 0 6 3 3 0 0 0 0-6M3 20a6 6 0 0 1 12 0M16 5a3 3 0 0 1 0 6M18 15a6 6 0 0 1 3 5",
  votes: "M4 4h16v16H4zM8 12l3 3 5-6",
  saved: "M6 4h12v16l-6-4-6 4z",
  map: "M10 3h4v4h-4zM3 17h4v4H3zM17 17h4v4h-4zM11 7L6 17M13 7l5 10M7 19h10",
  settings: "M4 7h16M4 17h16M9 4v6M15 14v6",
  account: "M12 4a4 4 0 1 0 0 8 4 4 0 0 0 0-8M5 21a7 6 0 0 1 14 0",
  preferences: "M6 17v-6a6 6 0 0 1 12 0v6M4 17h16M10 20h4",
  doctor: "M3 12h4l3-7 4 14 3-7h4",
};

export const POOL_SECTIONS: Section[] = [
  { path: "talk", name: t("Talk"), icon: ICONS.talk, view: Conversation, stays: true },
  { path: "files", name: t("Files"), icon: ICONS.files, view: Files },
  { path: "board", name: t("Board"), icon: ICONS.board, view: Board },
  { path: "live", name: t("Live"), icon: ICONS.live, view: Live },
  { path: "people", name: t("People"), icon: ICONS.people, view: People },
  { path: "votes", name: t("Votes"), icon: ICONS.votes, view: Votes },
  { path: "saved", name: t("Saved"), icon: ICONS.saved, view: Saved },
  { path: "map", name: t("Map"), icon: ICONS.map, view: PoolMap },
  { path: "settings", name: t("Settings"), icon: ICONS.settings, view: Settings },
];

/** These are in the bottom bar of a phone, the conversation first. */
export const MAIN_SECTIONS = POOL_SECTIONS.filter(
  ({ view }) => view === Conversation || view === Files || view === People,
);

/** These need no open pool. */
export const DEVICE_SECTIONS: Section[] = [
  { path: "account", name: t("Account"), icon: ICONS.account, view: Account },
  { path: "preferences", name: t("Preferences"), icon: ICONS.preferences, view: Preferences },
  { path: "doctor", name: t("Connection check"), icon: ICONS.doctor, view: Doctor },
];

/** What is there for as long as a pool is open, around and above whichever section is shown. */
export const AroundPool = (props: ParentProps) => (
  <Unsent>
    <Sharing>
      <Stage>
        <LiveBar />
        {props.children}
      </Stage>
    </Sharing>
  </Unsent>
);

export const sectionAt = (path: string) =>
  [...POOL_SECTIONS, ...DEVICE_SECTIONS].find((it) => it.path === path) ?? POOL_SECTIONS[0];
