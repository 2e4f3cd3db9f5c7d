const data = JSON.parse(document.getElementById("data").textContent);
const world = data.breaking;
const down = new Set();

// A formula is a part's name, or [k, formula, ...]: at least k of them hold.
function holds(formula, lost) {
  if (typeof formula === "string") return !lost.has(formula);
  let open = formula[0];
  for (let i = 1; i < formula.length && open > 0; i += 1) if (holds(formula[i], lost)) open -= 1;
  return open <= 0;
}

function parts() {
  const places = world.sites.flatMap((site) => [site.name, ...site.zones]);
  return [...world.machines.map((machine) => machine.name), ...places, ...world.others];
}

// What would end a service next, one part at a time.
function nextLosses(formula) {
  return parts().filter((part) => {
    if (down.has(part)) return false;
    down.add(part);
    const ends = !holds(formula, down);
    down.delete(part);
    return ends;
  });
}

function element(tag, attributes, ...children) {
  const made = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.append(...children);
  return made;
}

function toggle(name, ...more) {
  const button = element("button", { type: "button", class: "part", "data-part": name, "aria-pressed": "false" });
  button.append(element("strong", {}, name), ...more);
  button.addEventListener("click", () => {
    if (!down.delete(name)) down.add(name);
    verdict();
  });
  return button;
}

function machines(site, zone) {
  const here = world.machines.filter((machine) => machine.site === site && machine.zone === zone);
  const cards = here.map((machine) =>
    toggle(machine.name, element("span", {}, machine.about), element("span", {}, machine.runs.join(", "))),
  );
  return element("div", { class: "cards" }, ...cards);
}

function map() {
  const sites = world.sites.map((site) => {
    const zones = site.zones.map((zone) => element("div", { class: "zone" }, toggle(zone), machines(site.name, zone)));
    return element("div", { class: "site" }, toggle(site.name, element("span", {}, site.about)), ...zones, machines(site.name, ""));
  });
  const others = element("div", { class: "cards" }, ...world.others.map((name) => toggle(name)));
  document.getElementById("map").replaceChildren(...sites, element("div", { class: "site" }, element("em", {}, "links and shared dependencies"), others));
}

function list(names) {
  return names.length > 6 ? `${names.slice(0, 5).join(", ")} and ${names.length - 5} more` : names.join(", ");
}

function verdict() {
  const lostPlaces = new Set(down);
  for (const site of world.sites) if (down.has(site.name)) site.zones.forEach((zone) => lostPlaces.add(zone));
  for (const button of document.querySelectorAll(".part")) {
    const name = button.dataset.part;
    const machine = world.machines.find((one) => one.name === name);
    const within = machine && (lostPlaces.has(machine.zone) || lostPlaces.has(machine.site));
    button.setAttribute("aria-pressed", String(down.has(name)));
    button.classList.toggle("gone", Boolean(within) || (lostPlaces.has(name) && !down.has(name)));
  }
  const rows = Object.entries(world.services).map(([name, formula]) => {
    const works = holds(formula, down);
    const next = works ? nextLosses(formula) : [];
    const state = works ? (next.length ? "▲ available" : "● available") : "✖ unavailable";
    const more = works ? (next.length ? `single points of failure: ${list(next)}` : "survives any one more failure") : "";
    return { name, works, row: element("tr", { class: works ? "" : "bad" }, element("th", { scope: "row" }, name), element("td", {}, state), element("td", {}, more)) };
  });
  document.querySelector("#services tbody").replaceChildren(...rows.map((one) => one.row));
  const lost = rows.filter((one) => !one.works).map((one) => one.name);
  const what = down.size ? `Without ${list([...down])}` : "With nothing down";
  document.getElementById("verdict").textContent = `${what}: ${lost.length ? `✖ ${list(lost)} ${lost.length > 1 ? "are" : "is"} unavailable` : "● all services are available"}.`;
}

function turned() {
  const places = {};
  for (const axis of Object.keys(data.axes)) {
    const slider = document.getElementById(axis);
    places[axis] = Number(slider.value);
    const value = data.axes[axis][places[axis]];
    document.getElementById(`${axis}-now`).textContent = value;
    slider.setAttribute("aria-valuetext", value);
  }
  for (const [name, axes] of Object.entries(data.depends)) {
    document.getElementById(name).innerHTML = data.grid[name][axes.map((axis) => places[axis]).join(",")];
  }
}

map();
verdict();
document.getElementById("back").addEventListener("click", () => {
  down.clear();
  verdict();
});
for (const [axis, place] of Object.entries(data.asItIs)) {
  const slider = document.getElementById(axis);
  slider.value = place;
  slider.addEventListener("input", turned);
}
turned();
