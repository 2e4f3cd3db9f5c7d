// Log viewer: a zoomable histogram of log volume above a table of matching lines. Times are seconds after data.from.
const data = JSON.parse(document.getElementById("lines").textContent);
const byId = (id) => document.getElementById(id);
const [histogram, table, search, componentFilter, severeOnly] = ["bars", "said", "words", "part", "grave"].map(byId);
const SVG_NS = "http://www.w3.org/2000/svg";
const MAX_COMPONENTS = 16, MAX_BINS = 160, MAX_LINES = 200, MIN_SPAN_S = 0.01;
const ROW_PX = 26, HEADER_PX = 18, LABEL_PX = 14;
const SEVERITY_PREFIXES = ["", "warning: ", "error: "];
const duration = Math.max(data.to - data.from, MIN_SPAN_S);
const fullRange = [-0.01 * duration, 1.01 * duration];
let [from, to] = fullRange;

function formatTime(offset, digits) {
  const timestamp = new Date((data.from + offset) * 1000).toISOString();
  const date = duration > 86400 ? `${timestamp.slice(5, 10)} ` : "";
  return date + timestamp.slice(11, digits ? 20 + digits : 19);
}

function createSvg(name, attributes, text) {
  const node = document.createElementNS(SVG_NS, name);
  for (const [key, value] of Object.entries(attributes)) node.setAttribute(key, value);
  if (text !== undefined) node.textContent = text;
  return node;
}

// Return the index of the selected component, or the indices of those with the most notable lines.
function getChartedComponents() {
  if (componentFilter.value !== "") return [Number(componentFilter.value)];
  return [...data.parts.keys()].slice(0, MAX_COMPONENTS);
}

// Count lines by component, severity and time bin. Each bin merges whole precomputed buckets (data.grains).
function countLines(components) {
  const { width, at: bucket, part: component, rank: severity, count } = data.grains;
  const bucketsPerBin = Math.max(1, Math.ceil((to - from) / width / MAX_BINS));
  const firstBin = Math.floor(from / width / bucketsPerBin);
  const binCount = Math.floor(to / width / bucketsPerBin) - firstBin + 1;
  const bins = components.map(() => SEVERITY_PREFIXES.map(() => new Float64Array(binCount)));
  for (let i = 0; i < bucket.length; i++) {
    const bin = Math.floor(bucket[i] / bucketsPerBin) - firstBin;
    const row = components.indexOf(component[i]);
    if (row >= 0 && bin >= 0 && bin < binCount) bins[row][severity[i]][bin] += count[i];
  }
  return { bins, begin: firstBin * bucketsPerBin * width, step: bucketsPerBin * width };
}

function renderHistogram() {
  const components = getChartedComponents();
  const { bins, begin, step } = countLines(components);
  const maxCount = Math.max(1, ...bins.flat().map((counts) => Math.max(...counts)));
  const height = HEADER_PX + components.length * (ROW_PX + LABEL_PX);
  const chart = createSvg("svg", { width: "100%", height, "aria-hidden": "true" });
  for (const fraction of [0, 0.25, 0.5, 0.75]) {
    const x = `${fraction * 100}%`;
    const label = formatTime(from + fraction * (to - from), to - from < 20 ? 3 : 0);
    chart.append(createSvg("line", { x1: x, x2: x, y1: 0, y2: height }));
    chart.append(createSvg("text", { x, dx: 4, y: 11, class: "time" }, label));
  }
  // A viewBox of width 1 keeps the bars aligned with the time axis at any page width.
  const bars = createSvg("svg", { width: "100%", height, viewBox: `0 0 1 ${height}`, preserveAspectRatio: "none" });
  components.forEach((component, row) => {
    const baseline = HEADER_PX + (row + 1) * (ROW_PX + LABEL_PX) - 2;
    chart.append(createSvg("text", { x: 0, y: baseline - ROW_PX - 2 }, data.parts[component]));
    bins[row].forEach((counts, severity) => {
      let path = "";
      counts.forEach((count, bin) => {
        if (!count) return;
        // The logarithmic scale keeps a single line visible among millions.
        const barHeight = 4 + (ROW_PX - 6) * Math.log1p(count) / Math.log1p(maxCount);
        const barWidth = Math.max(0.9 * step / (to - from), 0.002);
        const left = (begin + bin * step - from) / (to - from);
        path += `M${left} ${baseline}v${-barHeight}h${barWidth}v${barHeight}z`;
      });
      bars.append(createSvg("path", { d: path, class: `r${severity}` }));
    });
    chart.append(createSvg("line", { x1: 0, x2: "100%", y1: baseline, y2: baseline }));
  });
  chart.append(bars);
  histogram.replaceChildren(chart);
}

function renderTable() {
  const terms = search.value.toLowerCase().split(/\s+/).filter(Boolean);
  const matches = data.lines.filter(([time, component, severity, text, source]) => time >= from && time <= to
    && (componentFilter.value === "" || component === Number(componentFilter.value))
    && (!severeOnly.checked || severity)
    && terms.every((term) => `${text} ${source}`.toLowerCase().includes(term)));
  table.replaceChildren(...matches.slice(0, MAX_LINES).map(([time, component, severity, text, source]) => {
    const row = document.createElement("tr");
    row.className = `r${severity}`;
    const cells = [formatTime(time, 3), data.parts[component], SEVERITY_PREFIXES[severity] + text];
    for (const cell of cells) row.insertCell().textContent = cell;
    const citation = document.createElement("small");
    citation.textContent = ` ${source}`;
    row.lastChild.append(citation);
    return row;
  }));
  const samplingNote = data.lines.length < data.total
    ? ` This page includes the most relevant ${data.lines.length.toLocaleString("en")} of ${data.total.toLocaleString("en")} log lines; the histogram counts all of them.` : "";
  const hiddenCount = data.parts.length - getChartedComponents().length;
  const hiddenNote = componentFilter.value === "" && hiddenCount > 0
    ? ` ${hiddenCount} more components are not charted; select one to see its histogram.` : "";
  const limitNote = matches.length > MAX_LINES ? `, showing the first ${MAX_LINES}` : "";
  const summary = `${formatTime(from)} to ${formatTime(to)}: ${matches.length.toLocaleString("en")} lines`;
  byId("shown").textContent = `${summary}${limitNote}.${samplingNote}${hiddenNote}`;
}

function showRange(start, end) {
  const fullSpan = fullRange[1] - fullRange[0];
  const span = Math.min(Math.max(end - start, MIN_SPAN_S), fullSpan);
  from = Math.min(Math.max((start + end - span) / 2, fullRange[0]), fullRange[1] - span);
  to = from + span;
  for (const action of ["out", "all"]) {
    histogram.parentNode.querySelector(`[data-way=${action}]`).disabled = span >= fullSpan;
  }
  renderHistogram();
  renderTable();
}

const actions = {
  earlier: (span) => showRange(from - span / 2, to - span / 2),
  later: (span) => showRange(from + span / 2, to + span / 2),
  in: (span) => showRange(from + span / 4, to - span / 4),
  out: (span) => showRange(from - span / 2, to + span / 2),
  all: () => showRange(...fullRange),
};
const shortcuts = { ArrowLeft: "earlier", ArrowRight: "later", "+": "in", "=": "in", "-": "out", Home: "all" };

byId("closer").addEventListener("click", (event) => actions[event.target.dataset?.way]?.(to - from));
histogram.addEventListener("keydown", (event) => {
  if (!(event.key in shortcuts) || event.ctrlKey || event.metaKey || event.altKey) return;
  event.preventDefault();
  actions[shortcuts[event.key]](to - from);
});

function locatePointer(event) {
  const box = histogram.getBoundingClientRect();
  const fraction = Math.min(Math.max((event.clientX - box.left) / box.width, 0), 1);
  const row = Math.floor((event.clientY - box.top - HEADER_PX) / (ROW_PX + LABEL_PX));
  return { fraction, time: from + fraction * (to - from), row };
}

let dragStart = null;
histogram.addEventListener("pointerdown", (event) => { dragStart = locatePointer(event); });
histogram.addEventListener("pointermove", (event) => {
  const pointer = locatePointer(event);
  const nearby = data.lines.filter(([time, component]) => component === getChartedComponents()[pointer.row]
    && Math.abs(time - pointer.time) < (to - from) / MAX_BINS * 2);
  const [nearest] = nearby.sort((a, b) => Math.abs(a[0] - pointer.time) - Math.abs(b[0] - pointer.time));
  byId("pointed").textContent = nearest ? `${formatTime(nearest[0], 3)} ${nearest[3]}` : formatTime(pointer.time, 3);
  histogram.querySelector(".picked")?.remove();
  if (!dragStart || !event.buttons) return;
  const [left, right] = [dragStart.fraction, pointer.fraction].sort((a, b) => a - b);
  const selection = { x: `${left * 100}%`, width: `${(right - left) * 100}%`, y: 0, height: "100%", class: "picked" };
  histogram.firstChild.append(createSvg("rect", selection));
});
window.addEventListener("pointerup", (event) => {
  const [start, end] = dragStart ? [dragStart.time, locatePointer(event).time].sort((a, b) => a - b) : [0, 0];
  if (dragStart && end - start > (to - from) / 50) showRange(start, end);
  dragStart = null;
});

for (const control of [search, componentFilter, severeOnly]) control.addEventListener("input", () => showRange(from, to));
data.parts.forEach((name, index) => componentFilter.add(new Option(name, index)));
byId("closer").hidden = false;
showRange(...fullRange);
