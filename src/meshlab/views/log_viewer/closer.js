// Bars count all that was said between two instants; the table below has its lines. Times are seconds after data.from.
const data = JSON.parse(document.getElementById("lines").textContent);
const find = (id) => document.getElementById(id);
const [bars, table, words, part, grave] = ["bars", "said", "words", "part", "grave"].map(find);
const NS = "http://www.w3.org/2000/svg";
const PARTS = 16, CELLS = 160, ROW = 26, HEAD = 18, NAME = 14, ROWS = 200, LEAST_S = 0.01;
const RANKS = ["", "warning: ", "error: "];
const length = Math.max(data.to - data.from, LEAST_S);
const whole = [-0.01 * length, 1.01 * length];
let [from, to] = whole;

function clock(after, digits) {
  const stamp = new Date((data.from + after) * 1000).toISOString();
  const days = length > 86400 ? `${stamp.slice(5, 10)} ` : "";
  return days + stamp.slice(11, digits ? 20 + digits : 19);
}

function drawn(name, attributes, text) {
  const node = document.createElementNS(NS, name);
  for (const [key, value] of Object.entries(attributes)) node.setAttribute(key, value);
  if (text !== undefined) node.textContent = text;
  return node;
}

// Who has bars: whoever is asked for, else those who say most of note.
const spoken = () => (part.value === "" ? [...data.parts.keys()].slice(0, PARTS) : [Number(part.value)]);

// How much each said in equal stretches of time, per rank; a stretch is a whole number of grains.
function counted(rows) {
  const { width, at, part: of, rank, count } = data.grains;
  const each = Math.max(1, Math.ceil((to - from) / width / CELLS));
  const first = Math.floor(from / width / each);
  const number = Math.floor(to / width / each) - first + 1;
  const cells = rows.map(() => RANKS.map(() => new Float64Array(number)));
  for (let n = 0; n < at.length; n++) {
    const cell = Math.floor(at[n] / each) - first;
    const row = rows.indexOf(of[n]);
    if (row >= 0 && cell >= 0 && cell < number) cells[row][rank[n]][cell] += count[n];
  }
  return { cells, begin: first * each * width, step: each * width };
}

function draw() {
  const rows = spoken();
  const { cells, begin, step } = counted(rows);
  const most = Math.max(1, ...cells.flat().map((counts) => Math.max(...counts)));
  const high = HEAD + rows.length * (ROW + NAME);
  const picture = drawn("svg", { width: "100%", height: high, "aria-hidden": "true" });
  for (const share of [0, 0.25, 0.5, 0.75]) {
    const x = `${share * 100}%`;
    picture.append(drawn("line", { x1: x, x2: x, y1: 0, y2: high }));
    picture.append(drawn("text", { x, dx: 4, y: 11, class: "time" }, clock(from + share * (to - from), to - from < 20 ? 3 : 0)));
  }
  // Its own width is one, so that bars stand where their time is, however wide the page.
  const inner = drawn("svg", { width: "100%", height: high, viewBox: `0 0 1 ${high}`, preserveAspectRatio: "none" });
  rows.forEach((of, row) => {
    const foot = HEAD + (row + 1) * (ROW + NAME) - 2;
    picture.append(drawn("text", { x: 0, y: foot - ROW - 2 }, data.parts[of]));
    cells[row].forEach((counts, rank) => {
      let path = "";
      counts.forEach((count, n) => {
        if (!count) return;
        // One line among a million is seen too.
        const tall = 4 + (ROW - 6) * Math.log1p(count) / Math.log1p(most);
        const left = (begin + n * step - from) / (to - from), wide = Math.max(0.9 * step / (to - from), 0.002);
        path += `M${left} ${foot}v${-tall}h${wide}v${tall}z`;
      });
      inner.append(drawn("path", { d: path, class: `r${rank}` }));
    });
    picture.append(drawn("line", { x1: 0, x2: "100%", y1: foot, y2: foot }));
  });
  picture.append(inner);
  bars.replaceChildren(picture);
}

function list() {
  const asked = words.value.toLowerCase().split(/\s+/).filter(Boolean);
  const found = data.lines.filter(([at, of, rank, text, place]) => at >= from && at <= to
    && (part.value === "" || of === Number(part.value)) && (!grave.checked || rank)
    && asked.every((word) => `${text} ${place}`.toLowerCase().includes(word)));
  table.replaceChildren(...found.slice(0, ROWS).map(([at, of, rank, text, place]) => {
    const row = document.createElement("tr");
    row.className = `r${rank}`;
    for (const said of [clock(at, 3), data.parts[of], RANKS[rank] + text]) row.insertCell().textContent = said;
    const where = document.createElement("small");
    where.textContent = ` ${place}`;
    row.lastChild.append(where);
    return row;
  }));
  const some = data.lines.length < data.total
    ? ` This page includes the most relevant ${data.lines.length.toLocaleString("en")} of ${data.total.toLocaleString("en")} log lines; the histogram counts all of them.` : "";
  const more = data.parts.length - spoken().length;
  const others = part.value === "" && more > 0 ? ` ${more} more components are not charted; select one to see its histogram.` : "";
  const cut = found.length > ROWS ? `, showing the first ${ROWS}` : "";
  find("shown").textContent = `${clock(from)} to ${clock(to)}: ${found.length.toLocaleString("en")} lines${cut}.${some}${others}`;
}

function show(start, end) {
  const span = Math.min(Math.max(end - start, LEAST_S), whole[1] - whole[0]);
  from = Math.min(Math.max((start + end - span) / 2, whole[0]), whole[1] - span);
  to = from + span;
  for (const way of ["out", "all"]) bars.parentNode.querySelector(`[data-way=${way}]`).disabled = span >= whole[1] - whole[0];
  draw();
  list();
}

const ways = {
  earlier: (span) => show(from - span / 2, to - span / 2),
  later: (span) => show(from + span / 2, to + span / 2),
  in: (span) => show(from + span / 4, to - span / 4),
  out: (span) => show(from - span / 2, to + span / 2),
  all: () => show(...whole),
};
const keys = { ArrowLeft: "earlier", ArrowRight: "later", "+": "in", "=": "in", "-": "out", Home: "all" };

find("closer").addEventListener("click", (event) => ways[event.target.dataset?.way]?.(to - from));
bars.addEventListener("keydown", (event) => {
  if (!(event.key in keys) || event.ctrlKey || event.metaKey || event.altKey) return;
  event.preventDefault();
  ways[keys[event.key]](to - from);
});

// What the pointer is at: an instant and the part whose bars are there.
function under(event) {
  const box = bars.getBoundingClientRect();
  const share = Math.min(Math.max((event.clientX - box.left) / box.width, 0), 1);
  return { share, at: from + share * (to - from), row: Math.floor((event.clientY - box.top - HEAD) / (ROW + NAME)) };
}

let begun = null;
bars.addEventListener("pointerdown", (event) => { begun = under(event); });
bars.addEventListener("pointermove", (event) => {
  const now = under(event);
  const near = data.lines.filter(([at, of]) => of === spoken()[now.row] && Math.abs(at - now.at) < (to - from) / CELLS * 2);
  near.sort((a, b) => Math.abs(a[0] - now.at) - Math.abs(b[0] - now.at));
  find("pointed").textContent = near.length ? `${clock(near[0][0], 3)} ${near[0][3]}` : clock(now.at, 3);
  bars.querySelector(".picked")?.remove();
  if (!begun || !event.buttons) return;
  const [left, right] = [begun.share, now.share].sort((a, b) => a - b);
  bars.firstChild.append(drawn("rect", { x: `${left * 100}%`, width: `${(right - left) * 100}%`, y: 0, height: "100%", class: "picked" }));
});
window.addEventListener("pointerup", (event) => {
  const [start, end] = begun ? [begun.at, under(event).at].sort((a, b) => a - b) : [0, 0];
  if (begun && end - start > (to - from) / 50) show(start, end);
  begun = null;
});

for (const control of [words, part, grave]) control.addEventListener("input", () => show(from, to));
data.parts.forEach((name, number) => part.add(new Option(name, number)));
find("closer").hidden = false;
show(...whole);
