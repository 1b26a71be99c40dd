// Requests and their answers over anything that carries lines.

import { ApiError, type ControlLine, type ReplyLine, type ServerReplyLine } from "../api";
import type { Options } from ".";
import { t } from "../i18n";

type Line = ReplyLine | ServerReplyLine;

/** A device hangs up on a longer one. */
const LINE_BYTES_MAX = 2 ** 20;

export class Lines {
  readonly lost: Promise<string>;
  #lose!: (why: string) => void;
  #why?: string;
  #lastId = 0;
  #waiting = new Map<number, (line: Line) => void>();

  constructor(private send: (line: string) => void) {
    this.lost = new Promise((resolve) => (this.#lose = resolve));
  }

  ask = <Answer>(kind: string, fields: object, { onEvent, signal }: Options = {}) =>
    new Promise<Answer>((resolve, reject) => {
      if (this.#why) return reject(new ApiError("unavailable", this.#why));
      if (signal?.aborted) return reject(new ApiError("cancelled", "stopped"));
      const id = ++this.#lastId;
      const line = JSON.stringify({ ...fields, id, kind });
      if (new TextEncoder().encode(line).length > LINE_BYTES_MAX) {
        return reject(new ApiError("limit", t("this is too long: send it in parts, or as a file")));
      }
      const abort = () => {
        this.send(JSON.stringify({ id, kind: "abort" } satisfies ControlLine));
        take({ id, error: { code: "cancelled", message: "stopped" } });
      };
      const take = (line: Line) => {
        if ("event" in line) return onEvent?.(line.event);
        this.#waiting.delete(id);
        signal?.removeEventListener("abort", abort);
        if ("error" in line) reject(ApiError.from(line.error));
        // An answer stands under the name of its type, which the request has implied.
        else resolve((typeof line.ok === "object" ? Object.values(line.ok)[0] : undefined) as Answer);
      };
      this.#waiting.set(id, take);
      signal?.addEventListener("abort", abort);
      this.send(line);
    });

  receive(text: string) {
    const line: Line = JSON.parse(text);
    this.#waiting.get(line.id)?.(line);
  }

  close(why: string) {
    this.#why ??= why;
    this.#lose(why);
    for (const [id, take] of this.#waiting) take({ id, error: { code: "unavailable", message: why } });
  }
}
