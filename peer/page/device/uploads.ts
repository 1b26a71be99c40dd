// Files between the browser and the program on this machine: peer/src/web/files.rs has the other side.

import { ApiError, type ErrorCode, type Event, type OfferView } from "../api";
import type { Device } from ".";

/** Files in one request: a browser holds them all open. */
const BATCH_FILES_MAX = 128;

type Line = {
  ticket?: string;
  event?: Event;
  ok?: { offered: OfferView };
  error?: { code: ErrorCode; message: string };
};

async function* lines(response: Response): AsyncGenerator<Line> {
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
): Pick<Device, "offer" | "files"> {
  async function post(path: string, init?: RequestInit) {
    const response = await request(path, { method: "POST", ...init });
    if (response.ok) return response;
    const refusal = await response.json().catch(() => ({}));
    throw new ApiError(refusal.code ?? "internal", refusal.message ?? `rockpool answered ${response.status}`);
  }

  async function upload(ticket: string, files: File[], signal: AbortSignal) {
    for (let first = 0; first < files.length; first += BATCH_FILES_MAX) {
      await post(`/files/drops/${ticket}`, { body: new Blob(files.slice(first, first + BATCH_FILES_MAX)), signal });
    }
  }

  return {
    async offer(picked, { to, onEvent, signal: cancelled } = {}) {
      const ended = new AbortController();
      const signal = cancelled ? AbortSignal.any([cancelled, ended.signal]) : ended.signal;
      const items = picked.map(({ path, file }) => ({ path, bytes: file?.size }));
      const files = picked.flatMap(({ file }) => (file?.size ? [file] : []));
      try {
        const body = JSON.stringify({ pool: (await ask("status", {})).pool_id, to, items });
        for await (const { ticket, event, ok, error } of lines(await post("/files/drops", { body, signal }))) {
          // Why the program refuses bytes, a later line says.
          if (ticket) upload(ticket, files, signal).catch((error) => error instanceof ApiError || ended.abort());
          if (event) onEvent?.(event);
          if (ok) return ok.offered;
          if (error) throw new ApiError(error.code, error.message);
        }
      } catch (error) {
        if (cancelled?.aborted) throw new ApiError("cancelled", "stopped");
        if (error instanceof ApiError) throw error;
      } finally {
        ended.abort();
      }
      throw new ApiError(
        "unavailable",
        "nothing is shared: a file has changed or can't be read, or rockpool has ended",
      );
    },

    async files(offer) {
      const held: { path: string[]; bytes: number; url: string }[] = await (await post(`/files/held/${offer}`)).json();
      return held.map((file) => ({ ...file, url: async () => file.url }));
    },
  };
}
