// A list of plan steps that scrolls to the running step and reports the selection to the kernel.
const COMPLETE = ["done", "passed", "adopted"];

function render({ model, el }) {
  const list = document.createElement("div");
  list.className = "meshlab-step-list";
  list.tabIndex = 0;
  list.dataset.lmSuppressShortcuts = "true"; // stop JupyterLab from capturing Home and the arrow keys
  list.setAttribute("role", "listbox");
  list.setAttribute("aria-label", "Plan steps; use the arrow keys to select one");
  el.append(list);
  const idPrefix = "meshlab-step-" + Math.random().toString(36).slice(2);
  let rows = new Map();
  let groups = [];
  let followed = "";

  function add(parent, tag, className = "", textContent = "") {
    return parent.appendChild(Object.assign(document.createElement(tag), { className, textContent }));
  }

  function addGroup(name) {
    const node = add(list, "div");
    node.setAttribute("role", "group");
    node.setAttribute("aria-label", name);
    const heading = add(node, "div", "meshlab-phase");
    heading.setAttribute("aria-hidden", "true");
    add(heading, "span", "", name);
    groups.push({ name, node, count: add(heading, "span"), ids: [] });
  }

  function build() {
    list.replaceChildren();
    rows = new Map();
    groups = [];
    for (const [id, title] of model.get("titles")) {
      const phase = model.get("phases")[id] ?? "Steps";
      if (groups.at(-1)?.name !== phase) addGroup(phase);
      const row = add(groups.at(-1).node, "div", "meshlab-step");
      row.id = `${idPrefix}-${rows.size}`;
      row.dataset.step = id;
      row.setAttribute("role", "option");
      add(row, "span");
      const text = add(row, "span", "", title);
      if (model.get("irreversible").includes(id)) add(text, "span", "meshlab-irreversible", "▲ irreversible");
      row.addEventListener("click", () => choose(id));
      rows.set(id, row);
      groups.at(-1).ids.push(id);
    }
    updateStates();
    updateSelection();
  }

  function updateStates() {
    const states = model.get("states");
    for (const [id, row] of rows) {
      row.children[0].className = states[id];
      row.children[0].textContent = model.get("labels")[states[id]];
    }
    for (const { count, ids } of groups) {
      count.textContent = `${ids.filter((id) => COMPLETE.includes(states[id])).length} / ${ids.length}`;
    }
    const working = [...rows.keys()].find((id) => states[id] === "working") ?? "";
    if (working && working !== followed) scrollToRow(rows.get(working));
    followed = working;
  }

  // Scroll only the list: scrollIntoView would also scroll the notebook.
  function scrollToRow(row) {
    const top = row.offsetTop - list.scrollTop;
    const heading = row.parentNode.firstChild.offsetHeight;
    if (top < heading || top + row.offsetHeight > list.clientHeight) list.scrollTop = row.offsetTop - list.clientHeight / 2;
  }

  function updateSelection() {
    for (const [id, row] of rows) row.setAttribute("aria-selected", String(id === model.get("chosen")));
    const row = rows.get(model.get("chosen"));
    if (!row) return;
    list.setAttribute("aria-activedescendant", row.id);
    scrollToRow(row);
  }

  function choose(id) {
    model.set("chosen", id);
    model.save_changes();
  }

  list.addEventListener("keydown", (event) => {
    const ids = [...rows.keys()];
    const at = ids.indexOf(model.get("chosen"));
    const to = { ArrowDown: at + 1, ArrowUp: at - 1, Home: 0, End: ids.length - 1, PageDown: at + 10, PageUp: at - 10 };
    if (!(event.key in to)) return;
    event.preventDefault();
    event.stopPropagation();
    choose(ids[Math.min(Math.max(to[event.key], 0), ids.length - 1)]);
  });

  model.on("change:titles", build);
  model.on("change:states", updateStates);
  model.on("change:chosen", updateSelection);
  build();
  // The list has no height to scroll in until it is attached to the page.
  const attached = new ResizeObserver(() => {
    if (!list.clientHeight) return;
    updateSelection();
    attached.disconnect();
  });
  attached.observe(list);
  return () => {
    attached.disconnect();
    model.off("change:titles", build);
    model.off("change:states", updateStates);
    model.off("change:chosen", updateSelection);
  };
}

export default { render };
