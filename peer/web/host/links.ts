// The browser's own WebRTC, driven by the worker. It decides nothing: see `LinkCommand` in peer/core.

import { type LinkCommand, type ToWorker, weight } from "./messages";

const LABELS = { reliable: "rockpool", unreliable: "rockpool-live" };
const BUFFERED_BYTES_MAX = 1 << 20;
/** What is live is dropped rather than queued behind this much. */
const LIVE_BUFFERED_BYTES_MAX = 64 << 10;
/** A page can't stop reading a channel, so whoever is this far ahead of the worker is cut off. Four windows of a download. */
const UNREAD_MAX = 64 << 20;
/** How long closing waits for what was sent before. */
const LAST_WORDS_MS = 300;

export class Link {
  unread = 0;
  #connection?: RTCPeerConnection;
  #channels = new Map<boolean, RTCDataChannel>();
  /** The machine bounds what is not reported as sent. */
  #unsent: ArrayBuffer[] = [];
  #commands = Promise.resolve();
  #connected = false;

  constructor(
    private link: number,
    private post: (message: ToWorker, moved?: Transferable[]) => void,
  ) {}

  command(command: LinkCommand) {
    this.#commands = this.#commands
      .then(() => this.#carryOut(command))
      .catch((error) => this.#say("error", { reason: String(error) }));
  }

  send(reliable: boolean, frame: ArrayBuffer) {
    if (reliable) return (this.#unsent.push(frame), this.#flush());
    const channel = this.#channels.get(false);
    if (channel?.readyState === "open" && channel.bufferedAmount <= LIVE_BUFFERED_BYTES_MAX) this.#put(channel, frame);
    this.#say("sent", { reliable, bytes: frame.byteLength });
  }

  #flush() {
    const channel = this.#channels.get(true);
    let bytes = 0;
    while (this.#unsent.length && channel?.readyState === "open" && channel.bufferedAmount < BUFFERED_BYTES_MAX) {
      const frame = this.#unsent.shift()!;
      bytes += frame.byteLength;
      this.#put(channel, frame);
    }
    if (bytes) this.#say("sent", { reliable: true, bytes });
  }

  #put(channel: RTCDataChannel, frame: ArrayBuffer) {
    try {
      channel.send(frame);
    } catch {
      this.#cut();
    }
  }

  #cut() {
    this.#connection?.close();
    this.#say("closed");
  }

  #say = (event: string, fields?: object) => this.post({ type: "link", link: this.link, event: { event, ...fields } });

  async #carryOut(it: LinkCommand) {
    if (it.command === "close") return void setTimeout(() => this.#connection?.close(), LAST_WORDS_MS);
    if (it.command === "accept") return this.#connection?.setRemoteDescription({ type: "answer", sdp: it.sdp });
    if (it.command === "candidate") {
      // One unusable candidate costs one path, not the link.
      return this.#connection?.addIceCandidate({ candidate: it.candidate, sdpMLineIndex: it.index }).catch(() => {});
    }
    // Credentials may have been renewed since the connection was made.
    this.#connection?.setConfiguration({ ...this.#connection.getConfiguration(), iceServers: it.servers });
    const connection = (this.#connection ??= this.#connect(it.servers, it.command === "offer"));
    if (it.command === "answer") await connection.setRemoteDescription({ type: "offer", sdp: it.sdp });
    const made = await (it.command === "offer"
      ? connection.createOffer({ iceRestart: it.restart })
      : connection.createAnswer());
    await connection.setLocalDescription(made);
    this.#say("description", { sdp: made.sdp });
  }

  #connect(iceServers: RTCIceServer[], offers: boolean) {
    const connection = new RTCPeerConnection({ iceServers });
    connection.onicecandidate = ({ candidate: it }) => {
      if (!it) this.#say("gathered");
      else if (it.candidate)
        this.#say("candidate", { candidate: it.candidate, mid: it.sdpMid ?? "", index: it.sdpMLineIndex ?? 0 });
    };
    connection.onconnectionstatechange = () => {
      if (connection.connectionState === "connected") this.#up();
      if (connection.connectionState === "failed") this.#cut();
      if (connection.connectionState === "disconnected") {
        this.#connected = false;
        this.#say("disconnected");
      }
    };
    connection.ondatachannel = ({ channel }) => this.#take(channel);
    if (offers) {
      this.#take(connection.createDataChannel(LABELS.reliable));
      this.#take(connection.createDataChannel(LABELS.unreliable, { ordered: false, maxRetransmits: 0 }));
    }
    return connection;
  }

  /** A browser connects to no other certificate than the one that the description names, which its device has signed. */
  #up() {
    if (this.#connected) return;
    this.#connected = true;
    const named = this.#connection!.remoteDescription?.sdp.match(/^a=fingerprint:sha-256 (\S+)/im)?.[1];
    this.#say("connected", { fingerprint: named?.split(":").map((byte) => parseInt(byte, 16)) });
    // ICE can move to or from a relay without ever being disconnected.
    const ice = this.#connection!.sctp?.transport.iceTransport;
    if (ice) ice.onselectedcandidatepairchange = () => this.#sayPath();
    this.#sayPath();
  }

  #sayPath() {
    pathOf(this.#connection!).then(
      (path) => path && this.#say("path", path),
      () => {},
    );
  }

  #take(channel: RTCDataChannel) {
    const reliable = channel.label === LABELS.reliable;
    if (!Object.values(LABELS).includes(channel.label) || this.#channels.has(reliable)) return channel.close();
    this.#channels.set(reliable, channel);
    channel.binaryType = "arraybuffer";
    channel.bufferedAmountLowThreshold = BUFFERED_BYTES_MAX / 2;
    channel.onbufferedamountlow = () => this.#flush();
    channel.onclose = () => reliable && this.#cut();
    channel.onmessage = ({ data: frame }) => {
      if (!(frame instanceof ArrayBuffer) || (this.unread += weight(frame.byteLength)) > UNREAD_MAX) return this.#cut();
      this.post({ type: "frame", link: this.link, reliable, frame }, [frame]);
    };
    const opened = () => {
      this.#up();
      this.#say("open", { reliable });
      this.#flush();
    };
    if (channel.readyState === "open") opened();
    else channel.onopen = opened;
  }
}

async function pathOf(connection: RTCPeerConnection) {
  const stats = await connection.getStats();
  const all = [...stats.values()];
  const pair =
    stats.get(all.find((it) => it.selectedCandidatePairId)?.selectedCandidatePairId) ?? all.find((it) => it.selected);
  if (!pair) return;
  const [local, remote] = [stats.get(pair.localCandidateId), stats.get(pair.remoteCandidateId)];
  const has = (type: string) => [local, remote].some((end) => end.candidateType === type);
  const host = remote.address?.includes(":") ? `[${remote.address}]` : remote.address;
  return {
    way: has("relay") ? "relayed" : has("srflx") ? "reflexive" : "direct",
    over: (local.relayProtocol ?? local.protocol).toUpperCase(),
    address: host ? `${host}:${remote.port}` : "",
  };
}
