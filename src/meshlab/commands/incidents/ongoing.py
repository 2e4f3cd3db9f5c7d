"""An incident while it goes on: a terminal shows how it stands, a file or a program gets a line for each change."""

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
    """Shows how a watched incident stands; called by the watch, as `Progress` is."""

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
        if self._judge is None:  # only now the folder holds this watch, and not the one before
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
    """Gives what is different from before, each as one document with the words for it."""
    old = before or {"not_well": {}, "silent_since": None, "ranking": None, "do": [], "never": []}
    if now["silent_since"] != old["silent_since"]:
        since = now["silent_since"]
        text = f"no machine answers: {OWN_WAY}" if since else "machines answer again"
        yield {"at": since or now["at"], "change": "silence", "silent": bool(since), "text": text}
    for name in sorted({*old["not_well"], *now["not_well"]}):
        was = old["not_well"].get(name)
        is_ = now["not_well"].get(name)
        if (was and was["state"]) != (is_ and is_["state"]):
            one = is_ or {"state": "up", "since": now["at"], "why": ""}
            text = f"{name} is {one['state']}" + (f": {one['why']}" if one["why"] else "")
            yield {
                "at": one["since"],
                "change": "state",
                "component": name,
                "state": one["state"],
                "text": text,
            }
    if now["ranking"] and _order(now["ranking"]) != _order(old["ranking"]):
        yield {
            "at": now["at"],
            "change": "causes",
            **now["ranking"],
            "text": "; ".join(cause(now["ranking"])),
        }
    for part in ("do", "never"):
        if now[part] != old[part]:
            text = "; ".join(one[part] for one in now[part]) or "nothing"
            yield {"at": now["at"], "change": part, part: now[part], "text": text}


def ended(folder: Path) -> dict[str, Any]:
    """Gives the last change of all: the watch is over, and where the incident is."""
    return {"change": "over", "incident": str(folder), "text": kept(folder)}


def kept(folder: Path) -> str:
    """Says where an incident is."""
    return f"the incident is in {folder}: meshlab incident {folder}"


def _order(ranking: Known | None) -> object:
    """Gives what of a ranking is worth telling anew: who is first, whether that is settled."""
    if ranking is None:
        return None
    return ranking["settled"], [one["name"] for one in ranking["causes"][:1]], _known(ranking)


def _known(ranking: Known) -> bool:
    first = ranking["causes"][0]["probability"] if ranking["causes"] else 0.0
    return bool(first > max(ranking["none_of_these"], ranking["nothing_failed"]))


def line(change: Known) -> str:
    """Gives a change as a line for people."""
    label = {"causes": "cause: ", "do": "to do: ", "never": "never: "}.get(change["change"], "")
    return f"{change['at'][11:19]}  {label}{change['text']}"


def cause(ranking: Known | None) -> Iterator[str]:
    """Gives what is known of the cause; while the ranking moves that it is not known, and what is first so far."""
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
    shares = [(one["probability"], one["name"]) for one in ranking["causes"]]
    shares += [(ranking["none_of_these"], UNKNOWN_CAUSE), (ranking["nothing_failed"], "nothing failed")]
    yield from (f"{percent(share)}  {name}" for share, name in shares if share >= MIN_PROBABILITY)


def _silent(told: str) -> str:
    """Gives the first of what is silent now, and how many more there are."""
    from meshlab.incident.detect.formatting import first

    return first(told.split(", "), MOST_SILENT)


def screen(known: Known | None, now: float, silent: str, gone: Sequence[str] = ()) -> str:
    """Gives one screen: what is not well, the cause as far as it is known, what to do and never to do, the history."""
    from meshlab.commands.incidents.screen import MOST, labelled

    room = shutil.get_terminal_size().lines - 1
    head = [f"{duration(round(now))} watched; Ctrl-C stops and collects logs, a second Ctrl-C skips the logs"]
    if silent:
        head += labelled("no response", [_silent(silent)])
    head += labelled("warning", (f"analysis of the {what} stopped; recording continues" for what in gone))
    if known is None:
        return "\n".join([*head, "no results yet"])
    behind = now - known["watched_s"]
    since = f", analysed {duration(round(behind))} ago" if behind >= 1 else ""
    head.append(f"status at {known['at'][11:19]} UTC{since}:")
    if known["silent_since"]:
        head += labelled("unreachable", [f"all machines since {known['silent_since'][11:19]}: {OWN_WAY}"])
    head += labelled("note", known["notes"])
    rows = [[name, one["state"], one["since"][11:19], one["why"]] for name, one in known["not_well"].items()]
    well = f"all {known['parts']} probed components are healthy" if known["parts"] else "no results yet"
    decide = known["ranking"]["decide_by"] if known["ranking"] else ()
    body = [
        "",
        *(table("unhealthy", ["component", "state", "since", "why"], rows).split("\n") if rows else [well]),
        "",
        *labelled("cause", cause(known["ranking"])),
        *labelled("to confirm", (one["command"] for one in decide)),
        *labelled("to do", (f"{one['do']} ({one['why']})" for one in known["do"])),
        *labelled("never", (one["never"].removeprefix("do not ") for one in known["never"])),
    ]
    left = min(MOST, max(LEAST_HAPPENED, room - len(head) - len(body) - 1))
    happened = [f"{one['at'][11:19]}  {one['component']}  {one['text']}" for one in known["happened"]]
    return "\n".join([*head, *body, "", *labelled("happened", happened[-left:])])
