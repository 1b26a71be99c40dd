// Builds one of the three sites into .build/pages: `npm run build page|tab|console`.

import { readFileSync, readdirSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { gzipSync } from "node:zlib";
import { defineConfig } from "vite";
import solid from "vite-plugin-solid";

const SOURCES: Record<string, string> = { page: "peer/page", tab: "peer/web/host", console: "sqlnode/console" };
const PACKED_BYTES_MIN = 4096;

function pack(folder: string) {
  for (const name of readdirSync(folder)) {
    const bytes = readFileSync(join(folder, name));
    if (bytes.length >= PACKED_BYTES_MIN) writeFileSync(join(folder, `${name}.gz`), gzipSync(bytes));
  }
}

export default defineConfig(({ mode }) => {
  if (!SOURCES[mode]) throw new Error(`Which site? ${Object.keys(SOURCES).join(", ")}`);
  const outDir = resolve(".build/pages", mode);
  return {
    root: resolve(SOURCES[mode]),
    base: "./",
    logLevel: "warn",
    plugins: [solid(), { name: "pack", writeBundle: ({ dir }) => pack(dir!) }],
    worker: { format: "es" },
    // The content security policy allows nothing inline.
    build: { outDir, emptyOutDir: true, target: "es2022", assetsDir: "", assetsInlineLimit: 0, modulePreload: false },
  };
});
