// What the device needs from the node before it can start: its WebAssembly, and the cluster's address.

import wasmUrl from "../../../.build/tab/rockpool_web_bg.wasm?url";
import { t } from "../../page/i18n";
import { setLoadProgress } from "../../page/shell/host";
import { remembered } from "../../page/ui/remembered";

/** Set by the build. `Content-Length` would give the compressed size. */
declare const WASM_BYTES: number;
/** How long a start waits for the node before it uses the address of last time. */
const CLUSTER_TIMEOUT_MS = 500;

const [lastCluster, rememberCluster] = remembered("cluster");

async function reportProgress(body: ReadableStream<Uint8Array>) {
  const reader = body.getReader();
  for (let bytes = 0, read; !(read = await reader.read()).done;) {
    setLoadProgress(Math.min((bytes += read.value.length) / WASM_BYTES, 1));
  }
}

/** Compiles while it downloads. */
export async function loadProgram(): Promise<WebAssembly.Module> {
  const response = await fetch(wasmUrl);
  if (!response.ok)
    throw new Error(
      t("HTTP {status}; the server may have been upgraded, so reload the page", { status: response.status }),
    );
  const [, module] = await Promise.all([
    reportProgress(response.clone().body!),
    WebAssembly.compileStreaming(response),
  ]);
  return module;
}

async function fetchCluster() {
  const { address, fingerprint } = await (await fetch("/cluster.json")).json();
  // A proxy's error page may be JSON too.
  if (typeof address !== "string" || typeof fingerprint !== "string") throw new Error(t("it sent no address"));
  const link = `rockpool://${address}/#${fingerprint}`;
  rememberCluster(link);
  return link;
}

/** Returns the cluster's `rockpool://` address. */
export function loadCluster(): Promise<string> {
  const [last, current] = [lastCluster(), fetchCluster()];
  if (!last) return current;
  const late = new Promise<string>((resolve) => setTimeout(resolve, CLUSTER_TIMEOUT_MS, last));
  return Promise.race([current.catch(() => last), late]);
}
