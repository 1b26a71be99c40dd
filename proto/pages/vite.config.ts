// Builds one of the three sites into .build/pages: `npm run build page|tab|console`.

import { statSync } from "node:fs";
import { resolve } from "node:path";
import { type Plugin, defineConfig } from "vite";
import solid from "vite-plugin-solid";
import { compress } from "./compress";
import { installable } from "./installable";

const SOURCES: Record<string, string> = { page: "peer/page", tab: "peer/web/host", console: "sqlnode/console" };

/** `scripts/web` adds the file afterwards, so that the service worker does not download it. */
const licenses: Plugin = {
  name: "licenses",
  transformIndexHtml: () => [{ tag: "link", attrs: { rel: "license", href: "licenses.txt" }, injectTo: "head" }],
};

export default defineConfig(({ mode }) => {
  if (!SOURCES[mode]) throw new Error(`Which site? ${Object.keys(SOURCES).join(", ")}`);
  const [root, outDir] = [resolve(SOURCES[mode]), resolve(".build/pages", mode)];
  return {
    root,
    base: "./",
    logLevel: "warn",
    plugins: [solid(), licenses, mode === "tab" && installable(root), compress(outDir)],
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
