// What only the browser can tell about itself. Nothing here asks for a permission or reaches out.

import type { Check } from "../api";
import { t } from "../i18n";

const NEWER = t("A recent Chromium or Firefox has it");

type Need = { name: string; means: string; advice: string; grave?: boolean; find(): Promise<[boolean, string]> };

const has = (present: unknown): [boolean, string] => [!!present, present ? t("available") : t("missing")];

const OF_EVERY_PAGE: Need[] = [
  {
    name: t("live sound"),
    means: t("broadcasts are heard and made with the browser's Opus codec"),
    advice: NEWER,
    async find() {
      const opus = { codec: "opus", sampleRate: 48_000, numberOfChannels: 1 };
      const both = await Promise.all([AudioDecoder.isConfigSupported(opus), AudioEncoder.isConfigSupported(opus)]);
      return has(both.every((it) => it.supported));
    },
  },
  {
    name: t("Microphone"),
    means: t("needed only to speak live"),
    advice: t("Plug one in, and allow this site to use it"),
    find: async () => has((await navigator.mediaDevices.enumerateDevices()).some((it) => it.kind === "audioinput")),
  },
];

const OF_A_TAB: Need[] = [
  {
    name: "WebRTC",
    means: t("all messages and files travel over it"),
    advice: t("A setting or an extension of this browser has switched it off. Allow it for this site"),
    grave: true,
    async find() {
      new RTCPeerConnection().close();
      return has(true);
    },
  },
  {
    name: t("persistent storage"),
    means: t(
      "unless it has promised not to, a browser may erase your keys and messages when space runs out, and Safari after seven days without a visit",
    ),
    advice: t("Install the app, keep your recovery key, or link a second device"),
    async find() {
      const promised = await navigator.storage.persisted();
      return [promised, promised ? t("promised") : t("not promised")];
    },
  },
];

export const checkBrowser = (tab: boolean) => Promise.all([...(tab ? OF_A_TAB : []), ...OF_EVERY_PAGE].map(check));

async function check({ name, means, advice, grave, find }: Need): Promise<Check> {
  const [met, found] = await find().catch(() => has(false));
  return {
    value: null,
    name,
    means,
    found,
    verdict: met ? "met" : grave ? "not_met" : "weak",
    advice: met ? null : advice,
  };
}
