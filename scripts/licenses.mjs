// Lists the third-party code in a program or a site, from Cargo.lock and package-lock.json, with its license texts.
//
//   node scripts/licenses.mjs NAME FOLDER [RUST_TARGET]
//
// A site gets licenses.txt; a program gets third-party-licenses.txt and components.txt.

import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, readdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

const [name, out, target] = process.argv.slice(2);
const cargo = (...words) => execFileSync(process.env.CARGO ?? "cargo", words, { encoding: "utf8", maxBuffer: 1 << 28 });
const native = () => target || cargo("-vV").match(/^host: (.*)/m)[1];

/** Crates whose notice is the comment at the top of a source file. */
const NOTICES_IN_SOURCE = { pagefind_stem: "src/lib.rs" };

function crates(root, platform, manifest = "Cargo.toml") {
  const common = ["--quiet", "--locked", "--manifest-path", manifest];
  const shape = ["--edges", "normal,no-proc-macro", "--prefix", "none", "--format", "{p}"];
  const linked = new Set(
    cargo("tree", ...common, "--package", root, "--target", platform, ...shape).match(/^\S+ \S+/gm),
  );
  return JSON.parse(cargo("metadata", ...common, "--format-version", "1", "--filter-platform", platform))
    .packages.filter((it) => it.source && linked.has(`${it.name} v${it.version}`))
    .map((it) => ({
      title: `${it.name} ${it.version}`,
      license: it.license ?? "see its license file",
      authors: it.authors.map((author) => author.replace(/ *<.*/, "")).join(", "),
      folder: dirname(it.manifest_path),
      source: NOTICES_IN_SOURCE[it.name],
    }))
    .concat({ title: "Rust standard library", license: "MIT OR Apache-2.0", authors: "The Rust Project Developers" });
}

const npm = () =>
  Object.entries(JSON.parse(readFileSync("package-lock.json", "utf8")).packages)
    .filter(([folder, it]) => folder && !it.dev)
    .map(([folder, it]) => ({
      title: `${folder.replace(/.*node_modules\//, "")} ${it.version} (npm)`,
      license: it.license,
      folder,
    }));
const tab = () => [...crates("rockpool-web", "wasm32-unknown-unknown"), ...npm()];
const SNOWBALL = {
  title: "Snowball stemmers and stop words",
  license: "BSD-3-Clause",
  authors: "Martin Porter, Richard Boulton",
};
const CONTENTS = {
  page: npm,
  console: npm,
  tab,
  rockpool: () => [...crates("rockpool-peer", native()), ...npm()],
  "rockpool-node": () => [...crates("rockpool-sqlnode", native()), ...tab(), SNOWBALL],
  "rockpool-desktop": () => crates("rockpool-desktop", native(), "peer/desktop/Cargo.toml"),
};

/** Crates that bundle C libraries keep those licenses in subfolders. Test data and tools are not linked. */
function licenseFiles(folder, below = "", depth = 5) {
  return readdirSync(join(folder, below), { withFileTypes: true }).flatMap((entry) => {
    const path = join(below, entry.name);
    if (entry.isFile()) return /^(licen[cs]e|copying|copyright|notice)(?!.*\.rs$)/i.test(entry.name) ? [path] : [];
    const isLinked = entry.isDirectory() && !/^(test.*|contrib|programs|node_modules)$/.test(entry.name);
    return isLinked && depth > 1 ? licenseFiles(folder, path, depth - 1) : [];
  });
}

function notices({ folder, source }) {
  const read = (path) => readFileSync(join(folder, path), "utf8");
  const found = (folder ? licenseFiles(folder).sort() : []).map((path) => [path, read(path)]);
  if (source) found.push([source, read(source).match(/\/\*([^]*?Copyright[^]*?)\*\//)[1]]);
  // Of a choice between the GPL and another license, the other one is taken.
  return found.filter(([, text]) => !text.includes("GNU GENERAL PUBLIC LICENSE"));
}

if (!CONTENTS[name] || !out)
  throw new Error(`usage: licenses.mjs ${Object.keys(CONTENTS).join("|")} FOLDER [RUST_TARGET]`);
const components = new Map(CONTENTS[name]().map((it) => [it.title, it]));
const users = new Map();
let list = "";
for (const title of [...components.keys()].sort()) {
  const { license, authors } = components.get(title);
  const found = notices(components.get(title));
  for (const [path, text] of found) users.set(text, `${users.get(text) ?? ""}${title}: ${path}\n`);
  // Some crates are published without their license file; their authors are named instead.
  list += `${title}: ${license}${authors && !found.length ? `; authors: ${authors}` : ""}\n`;
}
const texts = [...users].map(([text, names]) => `\n${"=".repeat(80)}\n${names}\n${text}`).join("");
const isProgram = name.startsWith("rockpool");
mkdirSync(out, { recursive: true });
if (isProgram) writeFileSync(join(out, "components.txt"), list);
const heading = `Third-party components of ${isProgram ? name : "Rockpool's pages"}`;
writeFileSync(join(out, isProgram ? "third-party-licenses.txt" : "licenses.txt"), `${heading}\n\n${list}${texts}`);
