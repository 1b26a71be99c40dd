// The system's own Chromium and Firefox ESR. Firefox runs the tests that are tagged `@firefox` or `@firefox-only`.

import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { defineConfig } from "@playwright/test";

const onPath = (...names: string[]) =>
  names.flatMap((name) => process.env.PATH!.split(delimiter).map((folder) => join(folder, name))).find(existsSync);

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
    {
      name: "chromium",
      grepInvert: /@firefox-only/,
      use: {
        launchOptions: {
          executablePath: onPath("chromium", "chromium-browser"),
          args: [
            "--disable-gpu",
            "--allow-loopback-in-peer-connection",
            "--use-fake-device-for-media-stream",
            "--use-fake-ui-for-media-stream",
          ],
        },
      },
    },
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
