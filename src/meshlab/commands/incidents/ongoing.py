"""The output of `incident watch`: a status screen on a terminal, and one line per change otherwise."""

from __future__ import annotations

import json
import shutil
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.commands.output import table
from meshlab.model.units import duration
from meshlab.views.terminal import told

if TYPE_CHECKING:
    from meshlab.incident.live_analysis.analysis import LiveAnalysis

Known = Mapping[str, Any]

OWN_WAY = "the cluster is down or this host's connection is: check from another location before you act"
HOME = "\x1b[H"
REST_OF_LINE = "\x1b[K"
REST = "\x1b[J"
LEAST_HAPPENED = 4
MOST_SILENT = 6
EVERY_S = 1.0


class Ongoing:
    """A progress callback for the recorder that displays the latest analysis of the incident."""

    def __init__(self, folder: Path, *, as_json: bool) -> None:
        self._folder = folder
        self._as_json = as_json
        self._opened = ExitStack()
        self._judge: LiveAnalysis | None = None
        self._last: Known | None = None
        self._due = 0.0

    def __call__(self, now: float, end: float, silent: str) -> None:
        from meshlab.incident.live_analysis.analysis import LiveAnalysis

        if now < self._due:
            return
        self._due = now + EVERY_S
        if self._judge is None:  # start late: until now, the folder may contain an earlier recording
            self._judge = self._opened.enter_context(LiveAnalysis(self._folder))
        latest = self._judge.latest
        if sys.stdout.isatty() and not self._as_json:
            lines = told(screen(latest, now, silent, self._judge.gone)).split("\n")
            print(HOME + "".join(f"{line}{REST_OF_LINE}\n" for line in lines) + REST, end="", flush=True)
        elif latest is not None and latest != self._last:
            for change in changes(self._last, latest):
                print(json.dumps(change) if self._as_json else told(line(change)), flush=True)
            self._last = latest

    def __enter__(self) -> Ongoing:
        return self

    def __exit__(self, *_: object) -> None:
        self._opened.close()


def changes(before: Known | None, now: Known) -> Iterator[dict[str, Any]]:
    """Yield one JSON object, with a ``text`` description, for each difference between two analyses."""
    old = before or {"not_well": {}, "silent_since": None, "ranking": None, "do": [], "never": []}
    if now["silent_since"] != old["silent_since"]:
        since = now["silent_since"]
        text = f"no machine answers: {OWN_WAY}" if since else "machines answer again"
        yield {"at": since or now["at"], "change": "silence", "silent": bool(since), "text": text}
    for name in sorted({*old["not_well"], *now["not_well"]}):
        old_health = old["not_well"].get(name)
        new_health = now["not_well"].get(name)
        if (old_health and old_health["state"]) != (new_health and new_health["state"]):
            entry = new_health or {"state": "up", "since": now["at"], "why": ""}
            text = f"{name} is {entry['state']}" + (f": {entry['why']}" if entry["why"] else "")
            yield {
                "at": entry["since"],
                "change": "state",
                "component": name,
                "state": entry["state"],
                "text": text,
            }
    if now["ranking"] and _order(now["ranking"]) != _order(old["ranking"]):
        yield {
            "at": now["at"],
            "change": "causes",
            **now["ranking"],
            "text": "; ".join(cause(now["ranking"])),
        }
    for section in ("do", "never"):
        if now[section] != old[section]:
            text = "; ".join(entry[section] for entry in now[section]) or "nothing"
            yield {"at": now["at"], "change": section, section: now[section], "text": text}


def ended(folder: Path) -> dict[str, Any]:
    """Return the last JSON object of the stream, which reports where the recording was saved."""
    return {"change": "over", "incident": str(folder), "text": kept(folder)}


def kept(folder: Path) -> str:
    return f"the incident is in {folder}: meshlab incident {folder}"


def _order(ranking: Known | None) -> object:
    """Return the parts of a ranking whose change is reported: its stability, and its top cause."""
    if ranking is None:
        return None
    return ranking["settled"], [candidate["name"] for candidate in ranking["causes"][:1]], _known(ranking)


def _known(ranking: Known) -> bool:
    first = ranking["causes"][0]["probability"] if ranking["causes"] else 0.0
    return bool(first > max(ranking["none_of_these"], ranking["nothing_failed"]))


def line(change: Known) -> str:
    label = {"causes": "cause: ", "do": "to do: ", "never": "never: "}.get(change["change"], "")
    return f"{change['at'][11:19]}  {label}{change['text']}"


def cause(ranking: Known | None) -> Iterator[str]:
    """Yield the top cause or, while the ranking may still change, the leading candidates."""
    from meshlab.incident.report.formatting import UNKNOWN_CAUSE, percent
    from meshlab.incident.report.from_logs.summary import MIN_PROBABILITY

    if ranking is None:
        yield "unknown: not analysed yet"
        return
    if ranking["quiet"]:
        yield "no failure detected so far"
        return
    if ranking["settled"]:
        best = ranking["causes"][0]
        yield f"{best['name']} ({percent(best['probability'])})"
        if best["alike"]:
            yield f"indistinguishable from: {', '.join(best['alike'])}"
        return
    yield "not known yet: the ranking may still change"
    candidates = [(candidate["probability"], candidate["name"]) for candidate in ranking["causes"]]
    candidates += [(ranking["none_of_these"], UNKNOWN_CAUSE), (ranking["nothing_failed"], "nothing failed")]
    yield from (
        f"{percent(probability)}  {name}"
        for probability, name in candidates
        if probability >= MIN_PROBABILITY
    )


def _silent(told: str) -> str:
    """Shorten a comma-separated list to its first names and a count of the rest."""
    from meshlab.incident.detect.formatting import first

    return first(told.split(", "), MOST_SILENT)


def screen(known: Known | None, now: float, silent: str, gone: Sequence[str] = ()) -> str:
    """Render the unhealthy components, the likely cause, the advice and the recent events."""
    from meshlab.commands.incidents.screen import MOST, labelled

    height = shutil.get_terminal_size().lines - 1
    head = [f"{duration(round(now))} watched; Ctrl-C stops and collects logs, a second Ctrl-C skips the logs"]
    if silent:
        head += labelled("no response", [_silent(silent)])
    head += labelled(
        "warning", (f"analysis of the {subject} stopped; recording continues" for subject in gone)
    )
    if known is None:
        return "\n".join([*head, "no results yet"])
    lag_s = now - known["watched_s"]
    lag_note = f", analysed {duration(round(lag_s))} ago" if lag_s >= 1 else ""
    head.append(f"status at {known['at'][11:19]} UTC{lag_note}:")
    if known["silent_since"]:
        head += labelled("unreachable", [f"all machines since {known['silent_since'][11:19]}: {OWN_WAY}"])
    head += labelled("note", known["notes"])
    rows = [
        [name, entry["state"], entry["since"][11:19], entry["why"]]
        for name, entry in known["not_well"].items()
    ]
    healthy_text = (
        f"all {known['parts']} probed components are healthy" if known["parts"] else "no results yet"
    )
    checks = known["ranking"]["decide_by"] if known["ranking"] else ()
    body = [
        "",
        *(
            table("unhealthy", ["component", "state", "since", "why"], rows).split("\n")
            if rows
            else [healthy_text]
        ),
        "",
        *labelled("cause", cause(known["ranking"])),
        *labelled("to confirm", (entry["command"] for entry in checks)),
        *labelled("to do", (f"{entry['do']} ({entry['why']})" for entry in known["do"])),
        *labelled("never", (entry["never"].removeprefix("do not ") for entry in known["never"])),
    ]
    history_limit = min(MOST, max(LEAST_HAPPENED, height - len(head) - len(body) - 1))
    history = [f"{entry['at'][11:19]}  {entry['component']}  {entry['text']}" for entry in known["happened"]]
    return "\n".join([*head, *body, "", *labelled("happened", history[-history_limit:])])
