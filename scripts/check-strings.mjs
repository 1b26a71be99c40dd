// Checks the app's text against its catalogues: `node scripts/check-strings.mjs`, part of `npm run check`.
// With --keys it prints every key instead, as a catalogue to translate.

import { readFileSync, readdirSync } from "node:fs";
import { basename, join } from "node:path";
import ts from "typescript";

const SOURCES = ["peer/page", "peer/web/host"];
const CATALOGUES = "peer/page/i18n";
/** The attributes of elements and components whose values people read or hear. */
const VISIBLE = /^(aria-label|title|placeholder|alt|label|hint|about|deed|button|empty|none|warning|fallback)$/;
const UNTRANSLATED = /^\s*(Rockpool|rockpool:\/\/…)\s*$/;
/** Outside JSX, a literal counts as visible if it starts like a sentence. */
const SENTENCE = /^[A-Z][a-z']* [a-z']+ [a-z]/;

const problems = [];
/** Whether each key is a plural. */
const keys = new Map();

const placeholders = (text) => [...text.matchAll(/\{(\w+)\}/g)].map((match) => match[1]);
const isText = (node) => ts.isStringLiteralLike(node) || ts.isTemplateExpression(node) || ts.isJsxText(node);
const textOf = (node) => node.text ?? [node.head, ...node.templateSpans.map((it) => it.literal)].map(textOf).join("");
const isTranslation = (node) => ts.isCallExpression(node) && /^(t|tx|tn|msg)$/.test(node.expression.getText());

/** Whether the value of this expression ends up as a child of an element or in a visible attribute. */
function isShown(node) {
  const { parent } = node;
  if (ts.isJsxAttribute(parent)) return VISIBLE.test(parent.name.getText());
  if (ts.isJsxElement(parent)) return parent.openingElement.tagName.getText() !== "code";
  if (ts.isJsxFragment(parent)) return true;
  if (ts.isConditionalExpression(parent)) return node !== parent.condition && isShown(parent);
  if (ts.isBinaryExpression(parent))
    return /^(&&|\|\||\?\?|\+)$/.test(parent.operatorToken.getText()) && isShown(parent);
  return (ts.isJsxExpression(parent) || ts.isParenthesizedExpression(parent)) && isShown(parent);
}

function checkCall(call, report) {
  const name = call.expression.getText();
  const isPlural = name === "tn";
  const [key, values] = call.arguments.slice(isPlural ? 2 : 0);
  if (ts.isTemplateExpression(key)) return report("a key must be a plain literal; use {placeholders}");
  if (!ts.isStringLiteralLike(key)) return;
  if (keys.get(key.text) === !isPlural) report(`"${key.text}" is used both with and without plural forms`);
  keys.set(key.text, isPlural);
  if (name === "msg" || (values && !ts.isObjectLiteralExpression(values))) return;
  const given = [...(values?.properties.map((it) => it.name?.getText()) ?? []), ...(isPlural ? ["count"] : [])];
  const needed = placeholders(key.text);
  for (const it of needed) if (!given.includes(it)) report(`no value for {${it}}`);
  for (const it of given) if (!needed.includes(it)) report(`no placeholder for the value ${it}`);
}

function checkSource(path) {
  const file = ts.createSourceFile(path, readFileSync(path, "utf8"), ts.ScriptTarget.Latest, true);
  (function visit(node) {
    const line = () => file.getLineAndCharacterOfPosition(node.getStart()).line + 1;
    const report = (problem) => problems.push(`${path}:${line()}: ${problem}`);
    if (isTranslation(node)) checkCall(node, report);
    if (isText(node) && !isTranslation(node.parent)) {
      const text = textOf(node);
      const isVisible = isShown(node) ? /\p{L}/u.test(text) : SENTENCE.test(text);
      if (isVisible && !UNTRANSLATED.test(text)) report(`"${text.trim()}" is not passed through t()`);
    }
    ts.forEachChild(node, visit);
  })(file);
}

function checkCatalogue(path) {
  const catalogue = JSON.parse(readFileSync(path, "utf8"));
  const categories = new Intl.PluralRules(basename(path, ".json")).resolvedOptions().pluralCategories;
  const report = (key, problem) => problems.push(`${path}: "${key}" ${problem}`);
  for (const key of keys.keys()) if (!Object.hasOwn(catalogue, key)) report(key, "is missing");
  for (const [key, entry] of Object.entries(catalogue)) {
    if (!keys.has(key)) {
      report(key, "is not used");
      continue;
    }
    const isPlural = keys.get(key);
    const forms = isPlural ? categories.map((category) => entry[category]) : [entry];
    // A form for one number, such as "two files", may leave the count out.
    const names = (text) =>
      String(
        placeholders(text)
          .filter((it) => !isPlural || it !== "count")
          .sort(),
      );
    if (forms.some((form) => typeof form !== "string" || !form)) {
      report(key, isPlural ? `needs the forms ${categories.join(", ")}` : "needs a text");
    } else if (forms.some((form) => names(form) !== names(key)))
      report(key, "has other placeholders in its translation");
  }
}

const filesIn = (folder) =>
  readdirSync(folder, { recursive: true })
    .sort()
    .map((name) => join(folder, name));

for (const path of SOURCES.flatMap(filesIn)) if (/\.tsx?$/.test(path)) checkSource(path);
if (process.argv.includes("--keys")) {
  const blank = [...keys].map(([key, isPlural]) => [key, isPlural ? { one: "", other: "" } : ""]);
  console.log(JSON.stringify(Object.fromEntries(blank), null, 2));
} else {
  for (const path of filesIn(CATALOGUES)) if (path.endsWith(".json")) checkCatalogue(path);
  for (const problem of problems) console.error(problem);
  process.exitCode = problems.length ? 1 : 0;
}
