// Makes the tab an installable web app: its manifest, and a service worker that lists the files of this build.

import { createHash } from "node:crypto";
import { readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { type Plugin, build } from "vite";

const ICONS = [
  { file: "icon-192.png", sizes: "192x192", purpose: "any" },
  { file: "icon-512.png", sizes: "512x512", purpose: "any" },
  { file: "maskable-512.png", sizes: "512x512", purpose: "maskable" },
];

const manifest = (icons: object[]) => ({
  id: "/",
  name: "Rockpool",
  short_name: "Rockpool",
  description: "Private messages and files, from device to device",
  start_url: "/",
  scope: "/",
  display: "standalone",
  theme_color: "#0b6b70",
  background_color: "#f3f5f3",
  icons,
  share_target: {
    action: "/share",
    method: "POST",
    enctype: "multipart/form-data",
    params: { title: "title", text: "text", url: "url", files: [{ name: "files", accept: ["*/*"] }] },
  },
});

const sha256 = (bytes: Buffer | string) => createHash("sha256").update(bytes);

/** `sources` is the folder with `service-worker.ts`. */
export function installable(sources: string): Plugin {
  return {
    name: "installable",
    transformIndexHtml: {
      order: "post",
      handler: () => [{ tag: "link", attrs: { rel: "manifest", href: "/manifest.webmanifest" }, injectTo: "head" }],
    },

    generateBundle() {
      const icons = ICONS.map(({ file, ...rest }) => {
        const asset = this.emitFile({
          type: "asset",
          name: file,
          source: readFileSync(join("proto/pages/icons", file)),
        });
        return { src: `/${this.getFileName(asset)}`, type: "image/png", ...rest };
      });
      this.emitFile({ type: "asset", fileName: "manifest.webmanifest", source: JSON.stringify(manifest(icons)) });
    },

    async writeBundle({ dir }) {
      const integrity = (name: string) => `sha256-${sha256(readFileSync(join(dir!, name))).digest("base64")}`;
      const names = readdirSync(dir!).sort();
      const files = Object.fromEntries(
        names.map((name) => [name === "index.html" ? "/" : `/${name}`, integrity(name)]),
      );
      const id = sha256(JSON.stringify(files)).digest("hex").slice(0, 16);
      await build({
        configFile: false,
        logLevel: "warn",
        define: { BUILD: JSON.stringify({ id, files }) },
        build: {
          outDir: dir,
          emptyOutDir: false,
          target: "es2022",
          rollupOptions: {
            input: join(sources, "service-worker.ts"),
            output: { format: "iife", entryFileNames: "service-worker.js" },
          },
        },
      });
    },
  };
}
