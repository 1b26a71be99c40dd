// Real nodes and devices, on loopback.

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { join, resolve } from "node:path";
import { expect } from "@playwright/test";

export const PASSWORD = "low tide at seven";
const BINARIES = resolve(process.env.ROCKPOOL_BIN_DIR ?? "target/debug");

/** A process, and all that it has said. */
export class Program {
  static running = new Set<Program>();
  stdout = "";
  said = "";
  readonly process: ChildProcess;
  readonly ended: Promise<number | null>;

  constructor(name: string, words: string[], env: object = {}) {
    this.process = spawn(resolve(BINARIES, name), words, { env: { ...process.env, ...env } });
    this.process.stdin!.on("error", () => {});
    this.process.stdout!.setEncoding("utf8").on("data", (text) => ((this.stdout += text), (this.said += text)));
    this.process.stderr!.setEncoding("utf8").on("data", (text) => (this.said += text));
    this.ended = once(this.process, "close").then(([code]) => (Program.running.delete(this), code));
    Program.running.add(this);
  }

  /** Waits until it has said something like this; answers the first group, or all of it. `timeout`: 0 for long work. */
  async says(pattern: RegExp, timeout?: number): Promise<string> {
    await expect.poll(() => this.said, { intervals: [25], timeout }).toMatch(pattern);
    const [whole, group] = this.said.match(pattern)!;
    return group ?? whole;
  }

  async kill(signal: NodeJS.Signals = "SIGKILL") {
    this.process.kill(signal);
    await this.ended;
  }
}

/** One `rockpool-node` on free ports. */
export class Node extends Program {
  constructor(
    readonly data: string,
    flags: string[] = [],
    env: object = {},
  ) {
    const ports = ["--grpc", "--pg", "--http"].flatMap((flag) => (flags.includes(flag) ? [] : [flag, "127.0.0.1:0"]));
    super("rockpool-node", ["start", "--data", data, ...ports, ...flags], env);
  }

  address = () => this.says(/(rockpool:\/\/\S+)\s/);
}

/** A device that is the program `rockpool`. Its user's home, where downloads land, is `folder`. */
export class Native {
  /** What has the pool open. Its output is the events. */
  daemon?: Program;

  constructor(readonly folder: string) {}

  start = (...words: string[]) =>
    new Program("rockpool", ["--home", join(this.folder, ".rockpool"), "--json", ...words], {
      HOME: this.folder,
      XDG_CONFIG_HOME: "",
    });

  /** Runs a command that must succeed, with a line on its input; answers its last line. */
  async fed(input: string, ...words: string[]): Promise<any> {
    const program = this.start(...words);
    program.process.stdin!.end(`${input}\n`);
    expect(await program.ended, `rockpool ${words.join(" ")}: ${program.said.slice(-2000)}`).toBe(0);
    return JSON.parse(program.stdout.trim().split("\n").at(-1) || "null");
  }

  run = (...words: string[]) => this.fed("", ...words);

  invite = async (pool = "reef"): Promise<string> => (await this.run("pool", "invite", pool)).invite;

  async open(pool = "reef") {
    this.daemon = this.start("open", pool);
    await this.daemon.says(/"event":"opened"/);
  }
}
