// Parse diagrams with Mermaid. Reads a JSON list of texts and writes the version and results as JSON.
// usage: node ask.mjs FOLDER < texts.json, where FOLDER has node_modules with mermaid and jsdom
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

const modules = join(process.argv[2], "node_modules");
const { JSDOM } = createRequire(join(modules, "x.js"))("jsdom");
const { window } = new JSDOM("<!DOCTYPE html>");
Object.assign(globalThis, { window, document: window.document });
console.log = console.info = console.debug = console.warn = () => {}; // keep logs out of the JSON output
const { default: mermaid } = await import(pathToFileURL(join(modules, "mermaid/dist/mermaid.core.mjs")));
const { marked } = await import(pathToFileURL(join(modules, "marked/lib/marked.esm.js")));
mermaid.initialize({ maxEdges: 1e6, maxTextSize: 1e7 });

/** Return the displayed text of a label: entities decoded, markup removed, line breaks kept. */
function renderLabel(text, type = "text") {
  let html = String(text ?? "").replaceAll("ﬂ°°", "&#").replaceAll("ﬂ°", "&").replaceAll("¶ß", ";");
  html = html.replaceAll("\\n", "<br>").replaceAll("\n", "<br>");
  if (type === "markdown") html = marked.parseInline(html);
  html = html.replace(/(fa[bklrs]?):fa-([\w-]+)/g, ""); // rendered as an icon
  const box = window.document.createElement("div");
  box.innerHTML = html.replace(/<br\s*\/?>/gi, "\n");
  return box.textContent.split("\n").map((line) => line.trim().replace(/\s+/g, " ")).join("\n").trim();
}

function flowchart(db) {
  const { nodes, edges } = db.getData();
  const box = (n) => [n.id, renderLabel(n.label, n.labelType), n.parentId ?? ""];
  const frames = new Map(nodes.filter((n) => n.isGroup).map((n) => [n.id, box(n)])); // the last duplicate wins
  return {
    nodes: nodes.filter((n) => !n.isGroup).map(box),
    subgraphs: [...frames.values()],
    edges: edges
      .filter((e) => e.pattern !== "invisible")
      .map((e) => [e.start, e.end, renderLabel(e.label, e.labelType), e.type.startsWith("double_"), e.pattern === "dotted"]),
  };
}

function architecture(db) {
  const box = (n) => [n.id, renderLabel(n.title), n.in ?? ""];
  const end = (id, group) => (group ? db.getNode(id).in : id);
  return {
    nodes: db.getNodes().map(box),
    subgraphs: db.getGroups().map(box),
    edges: db.getEdges().map((e) => {
      const ends = [end(e.lhsId, e.lhsGroup), end(e.rhsId, e.rhsGroup)];
      if (e.lhsInto && !e.rhsInto) ends.reverse();
      return [...ends, renderLabel(e.title), Boolean(e.lhsInto && e.rhsInto), false];
    }),
  };
}

function c4(db) {
  const words = (...parts) => parts.map((p) => renderLabel(p?.text)).filter(Boolean).join("\n");
  const within = (alias) => (alias === "global" ? "" : alias);
  const boundaries = db.getBoundaries().filter((b) => b.alias !== "global");
  return {
    nodes: db.getC4ShapeArray().map((s) => [s.alias, words(s.label, s.techn, s.descr), within(s.parentBoundary)]),
    subgraphs: boundaries.map((b) => [b.alias, words(b.label, b.nodeType && b.type, b.descr), within(b.parentBoundary)]),
    edges: db.getRels().map((r) => {
      const ends = r.type === "rel_b" ? [r.to, r.from] : [r.from, r.to];
      return [...ends, words(r.label, r.techn), r.type === "birel", false];
    }),
  };
}

const READERS = { "flowchart-v2": flowchart, "flowchart-elk": flowchart, flowchart, architecture, c4 };

async function parseDiagram(text) {
  try {
    const diagram = await mermaid.mermaidAPI.getDiagramFromText(text);
    return READERS[diagram.type](diagram.db);
  } catch (error) {
    return { refused: String(error.message) };
  }
}

const answers = [];
for (const text of JSON.parse(readFileSync(0, "utf8"))) answers.push(await parseDiagram(text));
const { version } = JSON.parse(readFileSync(join(modules, "mermaid/package.json"), "utf8"));
process.stdout.write(JSON.stringify({ version, answers }), () => process.exit(0));
