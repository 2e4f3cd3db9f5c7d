// Design page: evaluates service availability for the selected failures and shows precomputed what-if results.
const data = JSON.parse(document.getElementById("data").textContent);
const model = data.breaking;
const down = new Set();

// A formula is a component name, or [k, formula, ...], which is true if at least k subformulas are.
function isAvailable(formula, failed) {
  if (typeof formula === "string") return !failed.has(formula);
  let needed = formula[0];
  for (let i = 1; i < formula.length && needed > 0; i += 1) if (isAvailable(formula[i], failed)) needed -= 1;
  return needed <= 0;
}

function listComponents() {
  const locations = model.sites.flatMap((site) => [site.name, ...site.zones]);
  return [...model.machines.map((machine) => machine.name), ...locations, ...model.others];
}

function findSinglePointsOfFailure(formula) {
  return listComponents().filter((component) => {
    if (down.has(component)) return false;
    down.add(component);
    const causesOutage = !isAvailable(formula, down);
    down.delete(component);
    return causesOutage;
  });
}

function element(tag, attributes, ...children) {
  const node = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) node.setAttribute(name, value);
  node.append(...children);
  return node;
}

function createToggle(name, ...details) {
  const button = element("button", { type: "button", class: "part", "data-part": name, "aria-pressed": "false" });
  button.append(element("strong", {}, name), ...details);
  button.addEventListener("click", () => {
    if (!down.delete(name)) down.add(name);
    updateAvailability();
  });
  return button;
}

function createMachineCards(site, zone) {
  const machines = model.machines.filter((machine) => machine.site === site && machine.zone === zone);
  const cards = machines.map((machine) =>
    createToggle(machine.name, element("span", {}, machine.about), element("span", {}, machine.runs.join(", "))),
  );
  return element("div", { class: "cards" }, ...cards);
}

function renderTopology() {
  const sites = model.sites.map((site) => {
    const zones = site.zones.map((zone) =>
      element("div", { class: "zone" }, createToggle(zone), createMachineCards(site.name, zone)),
    );
    const toggle = createToggle(site.name, element("span", {}, site.about));
    return element("div", { class: "site" }, toggle, ...zones, createMachineCards(site.name, ""));
  });
  const others = element("div", { class: "cards" }, ...model.others.map((name) => createToggle(name)));
  const shared = element("div", { class: "site" }, element("em", {}, "links and shared dependencies"), others);
  document.getElementById("map").replaceChildren(...sites, shared);
}

function formatNames(names) {
  return names.length > 6 ? `${names.slice(0, 5).join(", ")} and ${names.length - 5} more` : names.join(", ");
}

// Return the state and fault tolerance labels of an available service.
function describeTolerance(formula) {
  const critical = findSinglePointsOfFailure(formula);
  if (critical.length) return ["▲ available", `single points of failure: ${formatNames(critical)}`];
  return ["● available", "survives any one more failure"];
}

function updateAvailability() {
  const failed = new Set(down);
  for (const site of model.sites) if (down.has(site.name)) site.zones.forEach((zone) => failed.add(zone));
  for (const button of document.querySelectorAll(".part")) {
    const name = button.dataset.part;
    const machine = model.machines.find((candidate) => candidate.name === name);
    const locationFailed = machine && (failed.has(machine.zone) || failed.has(machine.site));
    button.setAttribute("aria-pressed", String(down.has(name)));
    button.classList.toggle("gone", Boolean(locationFailed) || (failed.has(name) && !down.has(name)));
  }
  const services = Object.entries(model.services).map(([name, formula]) => {
    const available = isAvailable(formula, down);
    const [state, tolerance] = available ? describeTolerance(formula) : ["✖ unavailable", ""];
    const cells = [element("th", { scope: "row" }, name), element("td", {}, state), element("td", {}, tolerance)];
    return { name, available, row: element("tr", { class: available ? "" : "bad" }, ...cells) };
  });
  document.querySelector("#services tbody").replaceChildren(...services.map((service) => service.row));
  const lost = services.filter((service) => !service.available).map((service) => service.name);
  const scenario = down.size ? `Without ${formatNames([...down])}` : "With nothing down";
  const verb = lost.length > 1 ? "are" : "is";
  const outages = lost.length ? [`${formatNames(lost)} ${verb} unavailable`] : [];
  const workers = model.machines.filter((machine) => machine.is_worker);
  const isDown = (machine) => [machine.name, machine.zone, machine.site].some((name) => failed.has(name));
  if (workers.length && workers.every(isDown)) outages.unshift("every worker is down");
  const outcome = outages.length ? `✖ ${outages.join("; ")}` : "● all services are available";
  document.getElementById("verdict").textContent = `${scenario}: ${outcome}.`;
}

function updateWhatIfResults() {
  const indices = {};
  for (const axis of Object.keys(data.axes)) {
    const slider = document.getElementById(axis);
    indices[axis] = Number(slider.value);
    const value = data.axes[axis][indices[axis]];
    document.getElementById(`${axis}-now`).textContent = value;
    slider.setAttribute("aria-valuetext", value);
  }
  for (const [name, axes] of Object.entries(data.depends)) {
    document.getElementById(name).innerHTML = data.grid[name][axes.map((axis) => indices[axis]).join(",")];
  }
}

renderTopology();
updateAvailability();
document.getElementById("back").addEventListener("click", () => {
  down.clear();
  updateAvailability();
});
for (const [axis, baselineIndex] of Object.entries(data.asItIs)) {
  const slider = document.getElementById(axis);
  slider.value = baselineIndex;
  slider.addEventListener("input", updateWhatIfResults);
}
updateWhatIfResults();
