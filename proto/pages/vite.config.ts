// Builds one of the three sites into .build/pages: `npm run build page|tab|console`.

import { statSync } from "node:fs";
import { resolve } from "node:path";
import { defineConfig } from "vite";
import solid from "vite-plugin-solid";
import { compress } from "./compress";
import { installable } from "./installable";

const SOURCES: Record<string, string> = { page: "peer/page", tab: "peer/web/host", console: "sqlnode/console" };

export default defineConfig(({ mode }) => {
  if (!SOURCES[mode]) throw new Error(`Which site? ${Object.keys(SOURCES).join(", ")}`);
  const [root, outDir] = [resolve(SOURCES[mode]), resolve(".build/pages", mode)];
  return {
    root,
    base: "./",
    logLevel: "warn",
    plugins: [solid(), mode === "tab" && installable(root), compress(outDir)],
    define: mode === "tab" ? { WASM_BYTES: statSync(".build/tab/rockpool_web_bg.wasm").size } : {},
    worker: { format: "es" },
    build: {
      outDir,
      emptyOutDir: true,
      target: "es2022",
      assetsDir: "",
      // The content security policy allows nothing inline.
      assetsInlineLimit: 0,
      // Without it, the chunks that the entry imports cost another round trip.
      modulePreload: { polyfill: false },
    },
  };
});
