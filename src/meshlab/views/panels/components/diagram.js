// Displays the diagram that diagram.py lays out, and handles hover, clicks, the keyboard, zoom and the time slider.
const SVG_NAMESPACE = "http://www.w3.org/2000/svg";
const MAX_ZOOM = 8;
const ZOOM_STEP = 1.5;
const DRAG_THRESHOLD_PX = 5;
const TOOLTIP_GAP_PX = 6;
const PLAY_INTERVAL_MS = 125;
const MAX_FRAME_MS = 600;
const DIRECTIONS = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] };
// Paths in a tile of 6 by 6 pixels, by the first character of a matplotlib hatch.
const HATCH_PATHS = {
  ".": "M3 2.5v1",
  "/": "M0 6L6 0",
  "\\": "M0 0L6 6",
  x: "M0 0L6 6M0 6L6 0",
  X: "M0 0L6 6M0 6L6 0M0 3h6",
  "+": "M0 3h6M3 0v6",
  o: "M1.5 3a1.5 1.5 0 1 0 3 0a1.5 1.5 0 1 0 -3 0",
  "-": "M0 3h6",
};

const createId = () => `meshlab-${Math.random().toString(36).slice(2)}`;
const clamp = (value, low, high) => Math.min(high, Math.max(low, value));

function setAttributes(node, attributes) {
  for (const [name, value] of Object.entries(attributes)) node.setAttribute(name, value);
  return node;
}

function createHtml(tag, attributes = {}, ...children) {
  const node = setAttributes(document.createElement(tag), attributes);
  node.append(...children);
  return node;
}

function createSvg(tag, attributes = {}, ...children) {
  const node = setAttributes(document.createElementNS(SVG_NAMESPACE, tag), attributes);
  node.append(...children);
  return node;
}

function createButton(text, label, onClick) {
  const button = createHtml("button", { type: "button", "aria-label": label, title: label }, text);
  button.addEventListener("click", onClick);
  return button;
}

// Return the SVG nodes of a scene's shapes, preceded by the hatch patterns that they use.
function createShapes(elements) {
  const patterns = new Map();
  const shapes = elements.map(({ tag, text, hatch, ...attributes }) => {
    if (hatch) {
      const key = hatch + attributes.fill;
      if (!patterns.has(key)) {
        const background = createSvg("rect", { width: 6, height: 6, fill: attributes.fill });
        const lines = createSvg("path", { d: HATCH_PATHS[hatch[0]], stroke: attributes.stroke, fill: "none" });
        const tile = { id: createId(), width: 6, height: 6, patternUnits: "userSpaceOnUse" };
        patterns.set(key, createSvg("pattern", tile, background, lines));
      }
      attributes.fill = `url(#${patterns.get(key).id})`;
    }
    return createSvg(tag, attributes, text ?? "");
  });
  return [createSvg("defs", {}, ...patterns.values()), ...shapes];
}

// The visible part of the drawing, which is set through the viewBox.
class Viewport {
  constructor(svg) {
    Object.assign(this, { svg, width: 1, height: 1, zoom: 1, x: 0, y: 0 });
  }

  resize(width, height) {
    Object.assign(this, { width, height });
    this.svg.style.aspectRatio = `${width} / ${height}`;
    this.panBy(0, 0);
  }

  panBy(dx, dy) {
    const width = this.width / this.zoom;
    const height = this.height / this.zoom;
    this.x = clamp(this.x + dx, 0, this.width - width);
    this.y = clamp(this.y + dy, 0, this.height - height);
    this.svg.setAttribute("viewBox", `${this.x} ${this.y} ${width} ${height}`);
    this.svg.classList.toggle("zoomed", this.zoom > 1);
  }

  get centre() {
    return { x: this.x + this.width / this.zoom / 2, y: this.y + this.height / this.zoom / 2 };
  }

  // Zoom so that `point` stays where it is on the screen.
  zoomBy(factor, point = this.centre) {
    const zoom = clamp(this.zoom * factor, 1, MAX_ZOOM);
    const shift = 1 - this.zoom / zoom;
    this.zoom = zoom;
    this.panBy((point.x - this.x) * shift, (point.y - this.y) * shift);
  }

  reveal({ x, y, width, height }) {
    const right = this.x + this.width / this.zoom;
    const bottom = this.y + this.height / this.zoom;
    if (x < this.x || y < this.y || x + width > right || y + height > bottom) {
      this.panBy(x + width / 2 - this.centre.x, y + height / 2 - this.centre.y);
    }
  }

  toDrawingPoint(event) {
    return new DOMPoint(event.clientX, event.clientY).matrixTransform(this.svg.getScreenCTM().inverse());
  }
}

function getCentre({ x, y, width, height }) {
  return { x: x + width / 2, y: y + height / 2 };
}

// Return the nearest target in a direction, preferring those in line with the origin.
function findNeighbour(origin, targets, [dx, dy]) {
  const start = getCentre(origin);
  let best = null;
  let bestScore = Infinity;
  for (const target of targets) {
    const end = getCentre(target);
    const forward = (end.x - start.x) * dx + (end.y - start.y) * dy;
    const offset = dx ? Math.abs(end.y - start.y) : Math.abs(end.x - start.x);
    const reach = dx ? (origin.height + target.height) / 2 : (origin.width + target.width) / 2;
    const overlapsAlongAxis = forward < (dx ? origin.width + target.width : origin.height + target.height) / 4;
    const score = forward + 4 * Math.max(0, offset - reach) + 0.1 * offset;
    if (!overlapsAlongAxis && score < bestScore) [best, bestScore] = [target, score];
  }
  return best;
}

class DiagramView {
  constructor(model, el) {
    this.model = model;
    this.mode = model.get("failable").length ? "fail" : "inspect";
    this.targets = []; // { name, primary, x, y, width, height, node }
    this.focusedName = "";
    this.tooltipName = "";
    this.shapeLayer = createSvg("g", { "aria-hidden": "true" });
    this.targetLayer = createSvg("g");
    this.svg = createSvg("svg", { role: "group", preserveAspectRatio: "xMidYMin meet" });
    this.svg.append(this.shapeLayer, this.targetLayer);
    this.viewport = new Viewport(this.svg);
    this.tooltip = createHtml("div", { class: "meshlab-tooltip", role: "tooltip", id: createId(), hidden: "" });
    this.inspector = createHtml("div", { class: "meshlab-inspector", role: "status" });
    this.stage = createHtml("div", { class: "meshlab-stage" }, this.svg, this.tooltip);
    this.verdict = createHtml("div", { class: "meshlab-verdict", "aria-live": "polite" });
    this.header = createHtml("div", { class: "meshlab-diagram-header" }, this.verdict);
    this.root = createHtml("div", { class: "meshlab-diagram-view" });
    this.root.append(this.createToolbar(), this.header, this.stage, this.inspector);
    this.root.dataset.lmSuppressShortcuts = "true"; // stop JupyterLab from capturing keys; see heartbeat.js
    el.append(this.root);
    this.listenToPointer();
    this.listenToKeyboard();
  }

  createToolbar() {
    this.names = createHtml("datalist", { id: createId() });
    const search = createHtml("input", {
      type: "text",
      list: this.names.id,
      placeholder: "Find by name",
      "aria-label": "Find a component",
    });
    search.addEventListener("keydown", (event) => event.key === "Enter" && this.find(search.value.trim()));
    search.addEventListener("input", ({ inputType }) => {
      const isSuggestion = !inputType || inputType === "insertReplacementText";
      if (isSuggestion) this.find(search.value);
    });
    const modes = this.mode === "fail" ? [this.createModeSwitch()] : [];
    const zoom = [
      createButton("−", "Zoom out", () => this.viewport.zoomBy(1 / ZOOM_STEP)),
      createButton("+", "Zoom in", () => this.viewport.zoomBy(ZOOM_STEP)),
      createButton("Fit", "Fit the whole diagram", () => this.viewport.zoomBy(0)),
    ];
    return createHtml("div", { class: "meshlab-toolbar" }, ...modes, search, this.names, ...zoom);
  }

  createModeSwitch() {
    const labels = { fail: "fail", inspect: this.model.get("inspect_label") };
    const buttons = Object.entries(labels).map(([mode, label]) => {
      const button = createButton(label, `Click to ${label}`, () => {
        this.mode = mode;
        for (const other of buttons) other.setAttribute("aria-pressed", other === button);
      });
      return setAttributes(button, { "aria-pressed": mode === this.mode });
    });
    return createHtml("span", { class: "meshlab-modes" }, "Click to", ...buttons);
  }

  listenToPointer() {
    const { svg, viewport } = this;
    let drag = null;
    svg.addEventListener("pointerdown", (event) => {
      drag = { x: event.clientX, y: event.clientY, anchor: viewport.toDrawingPoint(event), moved: false };
    });
    svg.addEventListener("pointermove", (event) => {
      if (!drag || !event.buttons || viewport.zoom === 1) return;
      drag.moved ||= Math.hypot(event.clientX - drag.x, event.clientY - drag.y) > DRAG_THRESHOLD_PX;
      if (!drag.moved) return;
      const point = viewport.toDrawingPoint(event);
      viewport.panBy(drag.anchor.x - point.x, drag.anchor.y - point.y);
      this.showTooltip("");
    });
    svg.addEventListener("click", (event) => {
      if (event.target.dataset.name && !drag?.moved) this.activate(event.target.dataset.name, event.shiftKey);
      drag = null;
    });
    // JupyterLab would take a Shift+click as a selection of cells.
    svg.addEventListener("mousedown", (event) => event.shiftKey && event.preventDefault());
    svg.addEventListener("pointerover", (event) => this.showTooltip(event.target.dataset.name ?? ""));
    svg.addEventListener("pointerleave", () => this.showTooltip(""));
    const onWheel = (event) => {
      if (!event.ctrlKey && !event.metaKey) return; // the plain wheel scrolls the notebook
      event.preventDefault();
      viewport.zoomBy(Math.exp(-clamp(event.deltaY, -40, 40) / 100), viewport.toDrawingPoint(event));
      this.showTooltip("");
    };
    svg.addEventListener("wheel", onWheel, { passive: false });
  }

  // The diagram is one tab stop. The arrow keys move the focus within it.
  listenToKeyboard() {
    this.targetLayer.addEventListener("keydown", (event) => {
      const current = this.getTarget(this.focusedName);
      if (!current || event.ctrlKey || event.metaKey || event.altKey || !this.handleKey(event, current)) return;
      event.preventDefault();
      event.stopPropagation();
    });
    // Chromium makes an SVG element with a focus listener focusable, so these are on the HTML parent.
    this.stage.addEventListener("focusin", (event) => {
      const target = this.getTarget(event.target.dataset.name);
      if (!target) return;
      this.setTabStop(target.name);
      if (!event.target.matches(":focus-visible")) return;
      this.viewport.reveal(target);
      this.showTooltip(target.name);
    });
    this.stage.addEventListener("focusout", () => this.showTooltip(""));
  }

  handleKey({ key, shiftKey }, current) {
    const focusable = this.targets.filter((target) => target.primary);
    const zoomFactor = { "+": ZOOM_STEP, "=": ZOOM_STEP, "-": 1 / ZOOM_STEP, 0: 0 }[key];
    if (key in DIRECTIONS) {
      findNeighbour(current, focusable, DIRECTIONS[key])?.node.focus();
    } else if (key === "Enter" || key === " ") {
      this.activate(current.name, shiftKey);
    } else if (zoomFactor !== undefined) {
      this.viewport.zoomBy(zoomFactor, getCentre(current));
      this.showTooltip(current.name);
    } else if (key === "Escape" && this.tooltipName) {
      this.showTooltip("");
    } else {
      return false;
    }
    return true;
  }

  getTarget(name) {
    return this.targets.find((target) => target.primary && target.name === name);
  }

  setTabStop(name) {
    this.getTarget(this.focusedName)?.node.setAttribute("tabindex", -1);
    this.focusedName = name;
    this.getTarget(name)?.node.setAttribute("tabindex", 0);
  }

  activate(name, useOtherMode) {
    if ((this.mode === "fail") !== useOtherMode && this.model.get("failable").includes(name)) {
      this.model.send({ toggle: name });
    } else {
      this.select(name);
    }
  }

  select(name) {
    this.model.set("selected", name);
    this.model.save_changes();
  }

  find(name) {
    if (!Object.hasOwn(this.model.get("details"), name)) {
      if (name) this.inspector.textContent = `No component is named ${name}.`;
      return;
    }
    this.select(name);
    this.showSelection();
    this.getTarget(name)?.node.focus();
  }

  // Return a component's title, kind, other details and state.
  describe(name) {
    const { states = {}, causes = {}, dependencies = {} } = this.model.get("scene"); // empty until the first drawing
    const lookUp = (table) => (Object.hasOwn(table, name) ? table[name] : "");
    const [title = name, kind = "", ...lines] = lookUp(this.model.get("details"));
    lines.push(...lookUp(dependencies));
    return { title, kind, lines, state: [lookUp(states), lookUp(causes)].filter(Boolean).join(": ") };
  }

  showTooltip(name) {
    this.getTarget(this.tooltipName)?.node.classList.remove("hovered");
    this.getTarget(this.tooltipName)?.node.removeAttribute("aria-describedby");
    const target = this.getTarget(name);
    this.tooltipName = target ? name : "";
    this.tooltip.hidden = !target;
    if (!target) return;
    target.node.classList.add("hovered");
    target.node.setAttribute("aria-describedby", this.tooltip.id);
    const { title, kind, lines, state } = this.describe(name);
    const rows = [state, kind, ...lines].filter(Boolean).map((line) => createHtml("div", {}, line));
    this.tooltip.replaceChildren(createHtml("strong", {}, title), ...rows);
    const stage = this.stage.getBoundingClientRect();
    const box = target.node.getBoundingClientRect();
    const { offsetWidth, offsetHeight } = this.tooltip;
    const below = box.bottom - stage.top + TOOLTIP_GAP_PX;
    const above = box.top - stage.top - TOOLTIP_GAP_PX - offsetHeight;
    this.tooltip.style.left = `${clamp(box.left - stage.left + 24, 0, Math.max(0, stage.width - offsetWidth))}px`;
    this.tooltip.style.top = `${Math.max(0, below + offsetHeight <= stage.height ? below : above)}px`;
  }

  showSelection() {
    const selected = this.model.get("selected");
    for (const { name, primary, node } of this.targets) node.classList.toggle("selected", primary && name === selected);
    const { title, kind, lines, state } = this.describe(selected);
    const hint = "Hover for details. Keys: arrows move, Enter clicks, + and − zoom.";
    this.inspector.textContent = kind ? [title, state, kind, ...lines].filter(Boolean).join(" · ") : hint;
  }

  showNames() {
    const names = Object.keys(this.model.get("details")).filter((name) => !name.startsWith("pool:"));
    this.names.replaceChildren(...names.map((value) => createHtml("option", { value })));
  }

  showScene() {
    const scene = this.model.get("scene");
    if (!scene.elements) return;
    this.svg.setAttribute("aria-label", scene.description);
    const column = this.root.closest(".meshlab-beside") ?? this.root.parentNode;
    column.style.setProperty("--meshlab-diagram-width", `${scene.width}px`);
    this.root.style.setProperty("--meshlab-diagram-height", `${scene.height}px`);
    this.viewport.resize(scene.width, scene.height);
    this.shapeLayer.replaceChildren(...createShapes(scene.elements));
    this.verdict.replaceChildren(...scene.verdict.map(([text, style]) => createHtml("span", { style }, text)));
    this.updateTargets(scene);
    this.showSelection();
    this.showTooltip(this.tooltipName);
  }

  // Nodes are reused, so that a redraw interrupts neither a click nor the keyboard focus.
  updateTargets(scene) {
    const hadFocus = this.targetLayer.contains(document.activeElement);
    const getKey = (name, primary) => `${primary} ${name}`;
    const unused = new Map(this.targets.map(({ name, primary, node }) => [getKey(name, primary), node]));
    const failable = new Set(this.model.get("failable"));
    const failed = new Set(scene.failed);
    this.targets = scene.targets.map(([name, primary, x, y, width, height]) => {
      const role = primary ? { role: "button", tabindex: -1 } : { "aria-hidden": "true" };
      const node = unused.get(getKey(name, primary)) ?? createSvg("rect", { "data-name": name, rx: 2, ...role });
      unused.delete(getKey(name, primary));
      setAttributes(node, { x, y, width, height });
      if (primary) {
        const { title, kind, state } = this.describe(name);
        node.setAttribute("aria-label", [title, kind, state].filter(Boolean).join(", "));
        if (failable.has(name)) node.setAttribute("aria-pressed", failed.has(name));
      }
      return { name, primary, x, y, width, height, node };
    });
    for (const node of unused.values()) node.remove();
    let next = this.targetLayer.firstChild;
    for (const { node } of this.targets) {
      if (node === next) next = next.nextSibling;
      else this.targetLayer.insertBefore(node, next);
    }
    const tabStop = this.getTarget(this.focusedName) ?? this.targets.find((target) => target.primary);
    this.setTabStop(tabStop?.name ?? "");
    if (hadFocus && !this.targetLayer.contains(document.activeElement)) tabStop?.node.focus({ preventScroll: true });
  }
}

// Interpolate linearly between [x, y] points that are sorted by x.
function interpolate(points, x) {
  const index = points.findIndex(([pointX]) => pointX > x);
  if (index <= 0) return points.at(index)[1];
  const [[x0, y0], [x1, y1]] = points.slice(index - 1);
  return y0 + ((x - x0) * (y1 - y0)) / (x1 - x0);
}

// The slider and the buttons of a TimelineDiagram. A "position" is a time in the playback; see playback.py.
class TimeControls {
  constructor(model, header) {
    this.model = model;
    this.timer = null;
    this.slider = createHtml("input", { type: "range", min: 0, step: "any", "aria-label": "time" });
    this.slider.addEventListener("input", () => {
      const value = Number(this.slider.value);
      this.seek(model.get("linear") ? value : this.toTime(value));
    });
    this.playButton = createHtml("button", { type: "button", class: "meshlab-play" }, "Play");
    this.playButton.addEventListener("click", () => (this.timer ? this.pause() : this.play()));
    const previous = () => this.seek(model.get("changes").findLast((time) => time < model.get("time")));
    const next = () => this.seek(this.findNextChange());
    const steps = [createButton("|◀", "Previous change", previous), createButton("▶|", "Next change", next)];
    this.readout = createHtml("span", { class: "meshlab-time" });
    header.prepend(createHtml("div", { class: "meshlab-toolbar" }, this.playButton, ...steps, this.slider, this.readout));
  }

  toPosition(time) {
    return interpolate(this.model.get("playback_times"), time);
  }

  toTime(position) {
    return interpolate(this.model.get("playback_times").map(([x, y]) => [y, x]), position);
  }

  findNextChange() {
    return this.model.get("changes").find((time) => time > this.model.get("time"));
  }

  moveTo(time) {
    this.model.set("time", time);
    this.model.save_changes();
  }

  seek(time) {
    this.pause();
    if (time !== undefined) this.moveTo(time);
  }

  play() {
    if (this.findNextChange() === undefined) this.moveTo(0);
    this.lastFrameAt = performance.now();
    this.timer = setInterval(() => this.advance(), PLAY_INTERVAL_MS);
    this.playButton.textContent = "Pause";
  }

  pause() {
    clearInterval(this.timer);
    this.timer = null;
    this.playButton.textContent = "Play";
  }

  // Move on by one frame once the kernel has drawn the last one. No change of state is skipped.
  advance() {
    const time = this.model.get("time");
    if (time >= this.model.get("horizon")) {
      this.pause();
    } else if (this.model.get("shown_time") === time) {
      const elapsedMs = Math.min(performance.now() - this.lastFrameAt, MAX_FRAME_MS);
      this.lastFrameAt = performance.now();
      const nextFrame = this.toTime(this.toPosition(time) + elapsedMs / 1000);
      this.moveTo(Math.min(nextFrame, this.findNextChange() ?? Infinity));
    }
  }

  show() {
    const { model, slider } = this;
    const toValue = (time) => (model.get("linear") ? time : this.toPosition(time));
    slider.max = toValue(model.get("horizon"));
    slider.value = toValue(model.get("time"));
    slider.setAttribute("aria-valuetext", model.get("time_label"));
    this.readout.textContent = model.get("time_label");
  }
}

function render({ model, el }) {
  const view = new DiagramView(model, el);
  const listeners = [
    ["details", () => view.showNames()],
    ["scene", () => view.showScene()],
    ["selected", () => view.showSelection()],
  ];
  const controls = model.get("changes") ? new TimeControls(model, view.header) : null;
  if (controls) listeners.push(...["time", "time_label", "playback_times"].map((name) => [name, () => controls.show()]));
  for (const [name, listener] of listeners) {
    model.on(`change:${name}`, listener);
    listener();
  }
  return () => {
    controls?.pause();
    listeners.forEach(([name, listener]) => model.off(`change:${name}`, listener));
  };
}

export default { render };
