// Incident replay: shows the precomputed table and diagram for the time selected with the slider.
const frames = JSON.parse(document.getElementById("frames").textContent);
const slider = document.getElementById("time");
const line = document.querySelector(".meshlab-now");
const plot = frames.plot;

function frameAt(time) {
  let at = 0;
  while (at + 1 < frames.times.length && frames.times[at + 1] <= time + 1e-9) at += 1;
  return at;
}

let at = 0;

function show(time) {
  document.getElementById("now").textContent = `${time.toFixed(1)} s`;
  document.getElementById("words").textContent = frames.words[at];
  document.getElementById("table").innerHTML = frames.tables[at];
  const map = document.getElementById("map");
  map.src = frames.maps[frames.map[at]];
  map.alt = frames.words[at];
  const inside = plot.start <= time && time <= plot.end;
  line.style.display = inside ? "" : "none";
  line.style.left = `${100 * (plot.left + (plot.width * (time - plot.start)) / (plot.end - plot.start))}%`;
  slider.setAttribute("aria-valuetext", `${time.toFixed(1)} seconds: ${frames.words[at]}`);
}

// Several frames can fall within one slider step. Show the last one that rounds to the slider's value.
function move() {
  const time = Number(slider.value);
  at = frameAt(time + Number(slider.step) / 2);
  show(time);
}

function jump(step) {
  at = Math.max(0, Math.min(frames.times.length - 1, at + step));
  slider.value = frames.times[at];
  show(frames.times[at]);
}

slider.addEventListener("input", move);
document.getElementById("before").addEventListener("click", () => jump(-1));
document.getElementById("after").addEventListener("click", () => jump(1));
move();
