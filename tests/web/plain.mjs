// The far end of a plain transfer, by node-datachannel: node plain.mjs LIBRARY send|receive FILE BYTES paced|streamed.
// An offer comes as a line of JSON, the answer leaves as one. tab.bench.ts says what `paced` is.

import { once } from "node:events";
import { openSync, readSync, writeSync } from "node:fs";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";

const [library, role, path, bytes, mode] = process.argv.slice(2);
const [CHUNK, PARTITION] = [64_000, 1_024_000];
const connection = new (createRequire(import.meta.url)(library).PeerConnection)("plain", { iceServers: [] });
const file = openSync(path, role === "send" ? "r" : "w");
let [done, allowed] = [0, 0];

connection.onGatheringStateChange(
  (state) => state === "complete" && console.log(JSON.stringify(connection.localDescription())),
);
connection.onDataChannel((channel) => {
  function send() {
    while (done < Math.min(allowed, bytes) && channel.bufferedAmount() < PARTITION) {
      const chunk = Buffer.allocUnsafe(Math.min(CHUNK, bytes - done));
      done += readSync(file, chunk);
      channel.sendMessageBinary(chunk);
    }
  }
  globalThis.kept = channel;
  channel.setBufferedAmountLowThreshold(PARTITION / 2);
  channel.onBufferedAmountLow(send);
  channel.onMessage((data) => {
    if (role === "send") {
      allowed += mode === "paced" ? PARTITION : Infinity;
      return send();
    }
    done += writeSync(file, Buffer.from(data));
    if (done === Number(bytes) || (mode === "paced" && done % PARTITION === 0)) channel.sendMessage("more");
  });
});
const [offer] = await once(createInterface({ input: process.stdin }), "line");
connection.setRemoteDescription(JSON.parse(offer), "offer");
