// Writes `NAME.br` and `NAME.gz` beside each large file of a built site.

import { existsSync, readFileSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { brotliCompressSync, brotliDecompressSync, constants, gzipSync } from "node:zlib";
import type { Plugin } from "vite";

const COMPRESSED_BYTES_MIN = 4096;
/** The best compression would take minutes on the quick build's WebAssembly. */
const QUICK = process.env.ROCKPOOL_PROFILE === "debug";
const WINDOW_BITS = 23;

function brotli(bytes: Buffer, earlier?: Buffer): Buffer {
  try {
    if (earlier && brotliDecompressSync(earlier).equals(bytes)) return earlier;
  } catch {
    // The earlier build was interrupted while it wrote this file.
  }
  const quality = QUICK ? 1 : constants.BROTLI_MAX_QUALITY;
  const params = { [constants.BROTLI_PARAM_QUALITY]: quality, [constants.BROTLI_PARAM_LGWIN]: WINDOW_BITS };
  return brotliCompressSync(bytes, { params });
}

/** Reuses the Brotli files of the last build in `folder` where they still match, since the WebAssembly's is slow to make. */
export function compress(folder: string): Plugin {
  const names = existsSync(folder) ? readdirSync(folder).filter((name) => name.endsWith(".br")) : [];
  const earlier = new Map(names.map((name) => [name, readFileSync(join(folder, name))]));
  return {
    name: "compress",
    closeBundle() {
      for (const name of existsSync(folder) ? readdirSync(folder) : []) {
        const bytes = readFileSync(join(folder, name));
        if (bytes.length < COMPRESSED_BYTES_MIN || /\.(png|br|gz)$/.test(name)) continue;
        writeFileSync(join(folder, `${name}.gz`), gzipSync(bytes, QUICK ? { level: 1 } : {}));
        writeFileSync(join(folder, `${name}.br`), brotli(bytes, earlier.get(`${name}.br`)));
      }
    },
  };
}
