// Files between the browser and the program on this machine: peer/src/web/files.rs and unsent.rs have the other side.

import { ApiError, type ServedFile, type UploadLine, type UploadRequest } from "../api";
import type { Device } from ".";
import { t } from "../i18n";

/** Files in one request: a browser holds them all open. */
const BATCH_FILES_MAX = 128;

async function* lines(response: Response): AsyncGenerator<UploadLine> {
  const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = "", read; !(read = await reader.read()).done;) {
    const whole = (rest + read.value).split("\n");
    rest = whole.pop()!;
    for (const line of whole) yield JSON.parse(line);
  }
}

export function fileWays(
  ask: Device["ask"],
  request: (path: string, init?: RequestInit) => Promise<Response>,
): Pick<Device, "offer" | "files" | "unsent"> {
  async function post(path: string, init?: RequestInit) {
    const response = await request(path, { method: "POST", ...init });
    if (response.ok) return response;
    const fallback = {
      code: "internal",
      message: t("rockpool answered with HTTP {status}", { status: response.status }),
    };
    throw ApiError.from({ ...fallback, ...(await response.json().catch(() => ({}))) });
  }

  async function upload(ticket: string, files: File[], signal: AbortSignal) {
    for (let first = 0; first < files.length; first += BATCH_FILES_MAX) {
      await post(`/files/drops/${ticket}`, { body: new Blob(files.slice(first, first + BATCH_FILES_MAX)), signal });
    }
  }

  return {
    unsent: {
      merge: async (pool, changes) => (await post(`/unsent/${pool}`, { body: JSON.stringify(changes) })).json(),
      write: (pool, id, part, body) => post(`/unsent/${pool}/${id}/${part}`, { method: "PUT", body }),
      read: (pool, id, part) =>
        post(`/unsent/${pool}/${id}/${part}`).then((it) => (it.status === 204 ? undefined : it.blob())),
      clear: () => post("/unsent", { method: "DELETE" }),
    },

    async offer(picked, { to, preview, onEvent, signal: cancelled } = {}) {
      const ended = new AbortController();
      const signal = cancelled ? AbortSignal.any([cancelled, ended.signal]) : ended.signal;
      const items = picked.map(({ path, file }) => ({ path, bytes: file?.size, modified_ms: file?.lastModified }));
      const files = picked.flatMap(({ file }) => (file?.size ? [file] : []));
      try {
        const body = JSON.stringify({
          pool: (await ask("status", {})).pool_id,
          to,
          items,
          preview,
        } satisfies UploadRequest);
        for await (const line of lines(await post("/files/drops", { body, signal }))) {
          // Why the program refuses bytes, a later line says.
          if ("ticket" in line)
            upload(line.ticket, files, signal).catch((error) => error instanceof ApiError || ended.abort());
          if ("event" in line) onEvent?.(line.event);
          if ("ok" in line && typeof line.ok === "object" && "offered" in line.ok) return line.ok.offered;
          if ("error" in line) throw ApiError.from(line.error);
        }
      } catch (error) {
        if (cancelled?.aborted) throw new ApiError("cancelled", "stopped");
        if (error instanceof ApiError) throw error;
      } finally {
        ended.abort();
      }
      throw new ApiError(
        "unavailable",
        t("nothing is shared: a file has changed or can't be read, or rockpool has ended"),
      );
    },

    async files(offer) {
      const held: ServedFile[] = await (await post(`/files/held/${offer}`)).json();
      return held.map((file) => ({ ...file, url: async () => file.url }));
    },
  };
}
