// The system's own Chromium and Firefox ESR. Firefox runs the tests with a tag that begins with `@firefox`.

import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { defineConfig } from "@playwright/test";

const onPath = (...names: string[]) =>
  names.flatMap((name) => process.env.PATH!.split(delimiter).map((folder) => join(folder, name))).find(existsSync);

const full = onPath("chromium", "chromium-browser");
// The same engine without the browser around it, which costs seconds of CPU time for each window.
const shell = process.env.ROCKPOOL_ALL_CASES ? undefined : onPath("chromium-headless-shell");
/** Tagged tests, and all that is no test: benchmarks, recordings and screenshots. */
const NEEDS_FULL_CHROMIUM = /@full-chromium|^(?!.*\.spec\.ts)/;

const chromium = (executablePath: string | undefined, ...without: RegExp[]) => ({
  grepInvert: [/@firefox-only/, ...without],
  use: {
    launchOptions: {
      executablePath,
      args: [
        "--disable-gpu",
        "--allow-loopback-in-peer-connection",
        "--use-fake-device-for-media-stream",
        "--use-fake-ui-for-media-stream",
      ],
    },
  },
});

export default defineConfig({
  outputDir: "../../target/web-test",
  // Patience with slow machines, not a measure of anything.
  timeout: 600_000,
  expect: { timeout: 60_000 },
  use: { actionTimeout: 60_000, viewport: { width: 1200, height: 760 } },
  testMatch: process.env.ROCKPOOL_BENCH ? "*.bench.ts" : "*.spec.ts",
  workers: 2,
  forbidOnly: true,
  reporter: "list",
  projects: [
    { name: "chromium", ...chromium(full), grep: shell ? NEEDS_FULL_CHROMIUM : undefined },
    ...(shell ? [{ name: "chromium-shell", ...chromium(shell, NEEDS_FULL_CHROMIUM) }] : []),
    {
      name: "firefox",
      grep: /@firefox/,
      use: {
        browserName: "firefox",
        channel: "moz-firefox",
        launchOptions: {
          executablePath: onPath("firefox-esr", "firefox"),
          firefoxUserPrefs: {
            "media.peerconnection.ice.loopback": true,
            "media.navigator.streams.fake": true,
            "media.navigator.permission.disabled": true,
          },
        },
      },
    },
  ],
});
