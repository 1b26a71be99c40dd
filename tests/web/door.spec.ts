// The door of `rockpool web`, tried as strangers would.

import { once } from "node:events";
import { mkdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { type IncomingHttpHeaders, request } from "node:http";
import { type Socket, connect } from "node:net";
import { join } from "node:path";
import { Program } from "./programs";
import { expect, section, test } from "./world";

type Answer = { status?: number; headers: IncomingHttpHeaders; body?: string; socket?: Socket };

const UPGRADE = {
  connection: "upgrade",
  upgrade: "websocket",
  "sec-websocket-version": "13",
  "sec-websocket-key": Buffer.alloc(16).toString("base64"),
};

/** Headers that are undefined are left out. */
const knock = (method: string, url: string, headers: object) =>
  new Promise<Answer>((resolve, reject) => {
    request(url, { method, headers: JSON.parse(JSON.stringify(headers)), agent: false })
      .on("upgrade", ({ statusCode: status, headers }, socket) => resolve({ status, headers, socket }))
      .on("response", async (response) => {
        resolve({ status: response.statusCode, headers: response.headers, body: (await response.toArray()).join("") });
      })
      .on("error", reject)
      .end();
  });

/** A WebSocket's text frame, masked with zeros, that claims to have `length` bytes. */
function frame(text: string, length = text.length) {
  const head = Buffer.from([0x81, 0xff, ...Buffer.alloc(12)]);
  head.writeUInt32BE(length, 6);
  return Buffer.concat([head, Buffer.from(text)]);
}

const closed = (socket: Socket) => new Promise((ended) => socket.on("error", ended).on("close", ended).resume());

test("only who brings the token, from this very address, gets in", async ({ world }) => {
  const device = world.device("ann");
  const url = new URL(await device.start("web", "--port", "0").says(/"url":"([^"]+)"/));
  const { origin, port } = url;
  const token = url.searchParams.get("token");
  const enter = (headers: object) =>
    knock("POST", `${origin}/enter`, { origin, "x-rockpool-token": token, ...headers });
  const foreign = [
    { host: `evil.example:${port}` },
    { host: `evil.example:${port}`, origin: `http://evil.example:${port}` },
    ...["https://evil.example", "http://127.0.0.1:1", `${origin}0`, "null", undefined].map((origin) => ({ origin })),
  ];

  await expect(knock("GET", `http://127.0.0.2:${port}/`, {})).rejects.toThrow();
  expect((await knock("GET", url.href, foreign[0])).status).toBe(403);
  expect((await knock("GET", url.href, {})).headers["content-security-policy"]).toContain("default-src 'none'");
  for (const headers of foreign) expect((await enter(headers)).status, JSON.stringify(headers)).toBe(403);
  for (const guess of [undefined, "", token!.slice(0, -1)]) {
    expect((await enter({ "x-rockpool-token": guess })).status).toBe(401);
  }

  const racers = await Promise.all([enter({}), enter({}), enter({})]);
  expect(racers.map((it) => it.status).sort()).toEqual([200, 401, 401]);
  const winner = racers.find((it) => it.status === 200)!;
  const [cookie, ...attributes] = winner.headers["set-cookie"]![0].split("; ");
  expect(attributes).toEqual(expect.arrayContaining(["HttpOnly", "SameSite=Strict"]));
  const protocols = `rockpool, ${JSON.parse(winner.body!).secret}`;
  const lines = (headers: object = {}) =>
    knock("GET", `${origin}/lines`, { ...UPGRADE, origin, cookie, "sec-websocket-protocol": protocols, ...headers });

  for (const headers of foreign) expect((await lines(headers)).status, JSON.stringify(headers)).toBe(403);
  expect((await lines({ cookie: undefined })).status).toBe(401);

  await test.step("a server at another port has been shown the cookie, and forges the rest", async () => {
    expect((await lines({ "sec-websocket-protocol": "rockpool" })).status).toBe(401);
    expect((await enter({ cookie })).status).toBe(401);
  });

  await test.step("nonsense is refused, and too long a line is not even waited for", async () => {
    const raw = connect(Number(port), "127.0.0.1");
    raw.write("\0\xff nonsense\r\n\r\n");
    await closed(raw);
    const socket = (await lines()).socket!;
    const answer = async (line: string) => (socket.write(frame(line)), String(await once(socket, "data")));
    for (const line of ["", "[".repeat(50_000), '{"id":1,"kind":"dance"}', '{"id":1,"kind":"members","pool":"../x"}']) {
      expect(await answer(line)).toContain('"invalid"');
    }
    expect(await answer('{"id":2,"kind":"home"}')).toContain('"account":null');
    socket.write(frame("", 2 ** 20 + 1));
    await closed(socket);
  });

  await test.step("pages are counted", async () => {
    const crowd = await Promise.all(Array.from({ length: 20 }, () => lines()));
    expect(new Set(crowd.map((it) => it.status))).toEqual(new Set([101, 429]));
    for (const { socket } of crowd) socket?.destroy();
    await expect.poll(async () => (await lines()).status).toBe(101);
  });

  const next = new URL((await device.run("web")).url);
  expect((await enter({ "x-rockpool-token": next.searchParams.get("token") })).status).toBe(200);
});

test("open --web leads a browser into the pool, by a file that only its user reads", async ({ world }) => {
  const ann = await world.person("ann");
  await ann.run("pool", "create", "reef");
  const [bin, opened] = [join(ann.folder, "bin"), join(ann.folder, "opened")];
  mkdirSync(bin);
  writeFileSync(opened, "");
  writeFileSync(join(bin, "xdg-open"), `#!/bin/sh\nprintf %s "$*" > "${opened}"`, { mode: 0o700 });
  const web = new Program("rockpool", ["--home", join(ann.folder, ".rockpool"), "open", "reef", "--web"], {
    PATH: bin,
  });
  await expect.poll(() => readFileSync(opened, "utf8")).toMatch(/^\/.*web\.html$/);
  const signpost = readFileSync(opened, "utf8");
  expect(statSync(signpost).mode & 0o777).toBe(0o600);

  const page = await world.visit(`file://${signpost}`);
  await section(page, "People");
  expect(page.url()).not.toContain("token");
  await page.reload();
  await section(page, "Talk");
  const late = await world.visit(await web.says(/http:\S+/));
  await expect(late.getByText("an address works only once")).toBeVisible();

  await web.kill("SIGINT");
  expect(await web.ended).toBe(0);
  await expect(page.getByText('Run "rockpool web"')).toBeVisible();
});
