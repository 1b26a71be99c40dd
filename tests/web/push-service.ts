// A push service on loopback: it takes pushes over HTTP (RFC 8030), and passes them to a Firefox over its WebSocket.

import { createHash, randomUUID } from "node:crypto";
import { once } from "node:events";
import { type IncomingHttpHeaders, type IncomingMessage, type ServerResponse, createServer } from "node:http";
import type { AddressInfo } from "node:net";
import type { Duplex } from "node:stream";

/** From RFC 6455. */
const HANDSHAKE_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
const FINAL_TEXT_FRAME = 0x81;
const LENGTH_IN_TWO_BYTES = 126;
const MASK_BYTES = 4;

type FromFirefox = { messageType?: string; channelID?: string; key?: string; updates?: { code: number }[] };

function textFrame(text: string): Buffer {
  const payload = Buffer.from(text);
  const { length } = payload;
  const size = length < LENGTH_IN_TWO_BYTES ? [length] : [LENGTH_IN_TWO_BYTES, length >> 8, length & 0xff];
  return Buffer.concat([Buffer.from([FINAL_TEXT_FRAME, ...size]), payload]);
}

/** Returns a client's first frame, once all of it has arrived. Firefox's are short and never fragmented. */
function firstFrame(bytes: Buffer): { text?: string; end: number } | undefined {
  if (bytes.length < 2 + MASK_BYTES) return;
  const isLong = (bytes[1] & 0x7f) === LENGTH_IN_TWO_BYTES;
  const start = (isLong ? 4 : 2) + MASK_BYTES;
  const end = start + (isLong ? bytes.readUInt16BE(2) : bytes[1] & 0x7f);
  if (bytes.length < end) return;
  const payload = bytes.subarray(start, end).map((byte, at) => byte ^ bytes[start - MASK_BYTES + (at % MASK_BYTES)]);
  return { text: bytes[0] === FINAL_TEXT_FRAME ? Buffer.from(payload).toString() : undefined, end };
}

export class PushService {
  /** The VAPID key of each subscription, by its channel. */
  readonly keys = new Map<string, string>();
  readonly pushes: IncomingHttpHeaders[] = [];
  /** Firefox's answer to each push. */
  readonly acknowledgements: number[] = [];
  readonly #server = createServer((request, response) => this.#push(request, response));
  readonly #browserId = randomUUID();
  #socket?: Duplex;

  static async start(): Promise<PushService> {
    const service = new PushService();
    service.#server.on("upgrade", (request, socket) => service.#connect(request, socket));
    await once(service.#server.listen(0, "127.0.0.1"), "listening");
    return service;
  }

  get host(): string {
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  stop(): void {
    this.#socket?.destroy();
    this.#server.close();
    this.#server.closeAllConnections();
  }

  #push(request: IncomingMessage, response: ServerResponse): void {
    const channelID = request.url!.slice(1);
    const isKnown = request.method === "POST" && this.keys.has(channelID);
    if (isKnown) {
      this.pushes.push(request.headers);
      this.#send({ messageType: "notification", channelID, version: randomUUID() });
    }
    response.writeHead(isKnown ? 201 : 404).end();
  }

  #connect({ headers }: IncomingMessage, socket: Duplex): void {
    const accept = createHash("sha1").update(`${headers["sec-websocket-key"]}${HANDSHAKE_GUID}`).digest("base64");
    const lines = [
      "HTTP/1.1 101 Switching Protocols",
      "Upgrade: websocket",
      "Connection: Upgrade",
      "Sec-WebSocket-Protocol: push-notification",
      `Sec-WebSocket-Accept: ${accept}`,
    ];
    socket.write(`${lines.join("\r\n")}\r\n\r\n`);
    this.#socket?.destroy();
    this.#socket = socket;
    let unread = Buffer.alloc(0);
    socket.on("error", () => socket.destroy());
    socket.on("data", (bytes: Buffer) => {
      unread = Buffer.concat([unread, bytes]);
      for (let frame; (frame = firstFrame(unread)); unread = unread.subarray(frame.end)) {
        if (frame.text) this.#answer(JSON.parse(frame.text) as FromFirefox);
      }
    });
  }

  #answer({ messageType, channelID = "", key = "", updates = [] }: FromFirefox): void {
    if (messageType === "hello") this.#send({ messageType, status: 200, uaid: this.#browserId, use_webpush: true });
    if (messageType === "ack") this.acknowledgements.push(...updates.map((it) => it.code));
    if (messageType !== "register") return;
    this.keys.set(channelID, key.replace(/=+$/, ""));
    this.#send({ messageType, status: 200, channelID, pushEndpoint: `http://${this.host}/${channelID}` });
  }

  #send(message: object): void {
    this.#socket?.write(textFrame(JSON.stringify(message)));
  }
}
