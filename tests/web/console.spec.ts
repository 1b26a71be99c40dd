// An operator's day at the console, with real nodes and `psql`.

import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { Page } from "@playwright/test";
import { Node, Program } from "./programs";
import { createPool, signUp } from "./steps";
import { serve } from "./tabs";
import { expect, inspect, shot, test } from "./world";

const addressOf = (node: Node) => node.says(/console +(http\S+) /);
const passwordOf = (node: Node) => readFileSync(join(node.data, "pgpass"), "utf8").trim().split(":").at(-1)!;
const go = (page: Page, name: string) => page.getByRole("navigation").getByRole("link", { name }).click();
const press = (page: Page, name: string) => page.getByRole("button", { name }).click();
const rows = (page: Page, table: string, hasText: string | RegExp) =>
  page.getByRole("region", { name: table }).getByRole("row").filter({ hasText });

async function logIn(page: Page, role: string, password: string) {
  await page.getByLabel("Role").fill(role);
  await page.getByLabel("Password").fill(password);
  await press(page, "Log in");
}

/** A session of root that runs this, and stays. */
async function psql(node: Node, sql: string) {
  const path = execFileSync("which", ["psql"], { encoding: "utf8" }).trim();
  const program = new Program(path, ["-X", await node.says(/psql "(.+)"/)], { PGPASSFILE: join(node.data, "pgpass") });
  program.process.stdin!.write(`${sql};\n`);
  return program;
}

test("an operator grows a cluster, frees a lock, and sees it through the loss of nodes", async ({ world }) => {
  const nodes = [world.node()];
  await world.pool("ann");
  const page = await world.visit((await addressOf(nodes[0])).replace("http:", "https:"), { ignoreHTTPSErrors: true });
  await logIn(page, "root", "a guess");
  await expect(page.getByRole("alert")).toHaveText("The role or the password is wrong.");
  await inspect(page, "login");
  await logIn(page, "root", passwordOf(nodes[0]));
  await go(page, "Cluster");
  await expect(rows(page, "Members", "n1")).toContainText("leader");
  expect(await page.context().cookies()).toEqual([]);

  for (const name of ["n2", "n3"]) {
    await press(page, "Add a node");
    await press(page, "Make a token");
    const copy = (name: string) => page.getByRole("group", { name }).getByRole("code").innerText();
    // The command as it is shown, but in the test's folder and on free ports.
    const flags = (await copy("Command"))
      .replace(/(--(grpc|pg|http) \S+):\d+/g, "$1:0")
      .split(" ")
      .slice(4);
    nodes.push(new Node(join(world.folder, name), flags));
    nodes.at(-1)!.process.stdin!.end(`${await copy("Token")}\n`);
    if (name === "n2") await inspect(page, "join");
    await expect(page.getByRole("dialog")).toContainText(`${name} has joined`);
    await press(page, "Close");
  }
  await expect(rows(page, "Members", /leader|follower/)).toHaveCount(3);

  const holder = await psql(
    nodes[0],
    `CREATE TABLE tides (id int PRIMARY KEY, word text); INSERT INTO tides VALUES (1, 'hush'), (2, 'hush');
     SELECT 1 / 0 AS "<b>bold</b>"; BEGIN; SELECT pg_advisory_lock(42); UPDATE tides SET word = 'hush!'`,
  );
  await holder.says(/UPDATE 2/);
  const waiter = await psql(nodes[1], "BEGIN; DELETE FROM tides WHERE id = 1");
  await go(page, "Statements");
  await expect(rows(page, "Statements", "INSERT INTO tides")).toContainText("INSERT INTO tides VALUES (?, ...)");
  await expect(rows(page, "Statements", "<b>bold</b>")).toBeVisible();
  await expect(page.getByRole("main")).not.toContainText("hush");
  await inspect(page, "statements");
  await go(page, "Sessions");
  await expect(rows(page, "Locks", "waits for")).toContainText(/n2.*1 row of tides/);
  await expect(rows(page, "Locks", /n1.*holds/)).toContainText(["advisory lock 42", "2 rows of tides"]);
  await inspect(page, "sessions");
  await rows(page, "Sessions", "idle in transaction").getByRole("button").click();
  await press(page, "End the session");
  await waiter.says(/DELETE 1/);
  await go(page, "Statements");
  await expect(rows(page, "Statements", "DELETE FROM tides")).toBeVisible();
  await press(page, "This node");
  await expect(rows(page, "Statements", "DELETE FROM tides")).toHaveCount(0);

  await go(page, "Backups");
  await expect(page.getByText("No backup is known")).toBeVisible();
  const backup = new Program("rockpool-node", [
    "backup",
    "--data",
    nodes[1].data,
    "--to",
    join(world.folder, "backup"),
  ]);
  await expect(rows(page, "Backups", "sent whole")).toContainText(await backup.says(/fingerprint +(\w+)\n/));
  await nodes[2].kill();
  await inspect(page, "backups");
  await go(page, "Statements");
  await expect(page.getByText("n3 does not answer, so its statements are not counted.")).toBeVisible();
  await go(page, "Pools");
  await expect(page.getByText("1 open now")).toBeVisible();
  await expect(rows(page, "Pools", "reef")).toContainText("active");
  await expect(page.getByRole("img", { name: /^Presence/ })).toBeVisible();
  await shot(page, "pools");

  await go(page, "Cluster");
  await expect(rows(page, "Members", "n3")).toContainText("unreachable");
  await expect(page.getByRole("status")).toContainText("n3 does not answer");
  await expect(page.getByRole("img", { name: /^Disk: data from/ })).toBeVisible();
  await inspect(page, "cluster");
  await page.getByRole("figure").last().hover();
  await shot(page, "plots");
  const remove = async (name: string) => {
    await press(page, `Remove ${name}`);
    await expect(page.getByRole("button", { name: "Remove for good" })).toBeDisabled();
    await page.getByLabel(`Type ${name} to confirm`).fill(name);
    await press(page, "Remove for good");
  };
  await remove("n2");
  await expect(page.getByRole("alert")).toContainText("Nothing was changed");
  await shot(page, "remove");
  await press(page, "Cancel");
  await expect(page.getByRole("button", { name: "Remove n2" })).toBeFocused();
  await remove("n3");
  await expect(page.getByText("2 of 2")).toBeVisible();

  await nodes[1].kill();
  await expect(page.getByRole("status")).toContainText("No majority");
  await shot(page, "no-majority");
});

test("a node without SQL clients shows its addresses, its own work and its tables", async ({ world }) => {
  const node = world.node();
  await world.pool("ann");
  const page = await world.visit(await addressOf(node));
  await logIn(page, "root", passwordOf(node));
  await expect(page.getByRole("group", { name: "Address for the program" })).toContainText(await node.address());
  await expect(page.getByText("Off, and without STUN")).toBeVisible();
  await go(page, "Cluster");
  await expect(rows(page, "Members", "n1")).toContainText(/[\d.]+ %of \d+ %[\d.,]+\s\w+of /);
  for (const name of [/^Statements a second.*of the node from/, /^Statement latency.*mean from/, /^CPU/, /^Memory/])
    await expect(page.getByRole("img", { name })).toBeVisible();
  await expect(page.getByRole("list", { name: "Nothing to plot" })).toContainText("no sample saw a SQL client");
  await expect(page.getByRole("img", { name: /^Connections/ })).toHaveCount(0);
  await inspect(page, "own-work");
  await go(page, "Statements");
  await expect(rows(page, "Statements", "INSERT INTO meta.accounts").first()).toContainText("(the node)");

  await (await psql(node, `CREATE TABLE "<i>kelp</i>" (id int PRIMARY KEY)`)).says(/CREATE TABLE/);
  await go(page, "Tables");
  await expect(rows(page, "Tables", "<i>kelp</i>")).toContainText("public");
  await page.getByLabel("Filter").fill("META.accounts");
  await expect(rows(page, "Tables", "kelp")).toHaveCount(0);
  await expect(rows(page, "Tables", "accounts").first()).toContainText(/[1-9]/);
  await page.getByLabel("Filter").fill("");
  await inspect(page, "tables");
});

test("a one-time link opens the first page, where the operator sets the policy and invites", async ({ world }) => {
  await serve(world);
  const link = await new Program("rockpool-node", ["console", "--data", world.node().data]).says(/(http\S+)\n/);
  const page = await world.visit(link);
  for (const text of ["no phone can join", "phones need one", "None is scheduled", "Anybody who can reach"])
    await expect(page.getByText(text)).toBeVisible();
  await expect(page.getByRole("group", { name: "Command to change the backup" })).toContainText(world.node().data);
  expect(page.url()).not.toContain("login");
  await expect((await world.visit(link)).getByRole("alert")).toContainText("This link is no longer valid");
  await Promise.all([page.waitForResponse("**/api/login"), page.goto(link)]);

  await press(page, "invited");
  await expect(page.getByText("People need an invite")).toBeVisible();
  await press(page, "Change relay_bytes");
  await page.getByLabel("What an account may send").fill("2048 MB");
  await page.getByRole("button", { name: "Save", exact: true }).click();
  await expect(rows(page, "Policy", "What an account may send")).toContainText("2GB");
  await inspect(page, "home");
  await press(page, "Invite somebody");
  const invite = await page.getByRole("group", { name: "The invite" }).getByRole("code").innerText();
  await inspect(page, "invite");
  const tab = await world.visit(invite);
  await signUp(tab, "ann");
  await createPool(tab);
  await tab.goto(await new Program("rockpool-node", ["invite", "--data", world.node().data]).says(/(http\S+)\n/));
  await expect(tab.getByRole("alert")).toContainText("only creates an account");
});

test("a role that is no superuser sees its own, until its password changes @firefox", async ({ world }) => {
  await (await psql(world.node(), "CREATE ROLE clerk PASSWORD 'ebb'")).says(/CREATE ROLE/);
  const page = await world.visit(await addressOf(world.node()));
  await logIn(page, "clerk", "ebb");
  await expect(page.getByRole("navigation").getByRole("link")).toHaveText(["Statements", "Sessions"]);
  await page.reload();
  await expect(page.getByText("No statement has run")).toBeVisible();
  await (await psql(world.node(), "ALTER ROLE clerk PASSWORD 'flow'")).says(/ALTER ROLE/);
  await expect(page.getByRole("alert")).toContainText("log in again");
  await logIn(page, "clerk", "flow");
  await press(page, "Log out");
  await expect(page.getByLabel("Password")).toBeVisible();
});
