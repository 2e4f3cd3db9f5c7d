"""What meshlab itself writes: the journal of its runs, the events of Talos machines, the observer's samples.

Each is written by `provision/state/journal.py` and `evidence/collectors/`, `evidence/collectors/machines.py` and
`observe/samples.py`. Its times are those of the machine on which it ran.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from meshlab.incident.collect.observe.samples import FORMAT
from meshlab.incident.parse.parsers.interface import Family, Item, LogRecord, Reader, within
from meshlab.incident.parse.parsers.sidero.machine import event, in_words, xid_seconds
from meshlab.incident.parse.timestamps import Stamp

_STEPS = {
    "intent": "begun",
    "result": "done",
    "adopted": "found done",
    "never-happened": "never happened",
    "failed": "failed",
    "needs-you": "needs a person",
    "refused": "refused",
    "progress": "goes on",
    "run": "",
}
_BAD = ("failed", "needs-you", "refused")
_RESOLUTION = 1e-6
_ALWAYS_OTHER = (
    "index",
    "applied",
    "lag",
    "endpoint",
    "load",
    "late_s",
    "voters",
    "learners",
    "height",
    "waited_s",
)
"""What an answer has another value of each time, or only now and then: no news."""


class Own(Family):
    """meshlab's own files. Samples count from the moment that the first line of their file names."""

    name = "meshlab"

    def __init__(self) -> None:
        self._epoch: float | None = None
        self._last: dict[tuple[str, str], object] = {}

    def afresh(self) -> Reader:
        return Own()

    def item(self, item: Item) -> Iterable[LogRecord] | None:
        if "probe" in item and "sent_s" in item:
            return (self._sample(item),)
        if item.get("format") == FORMAT or "ended_s" in item:
            return (self._watch(item),)
        if "step" in item and "time" in item and str(item.get("kind")) in _STEPS:
            return (_step(item),)
        if "actor_id" in item and "data" in item and xid_seconds(str(item.get("id"))) is not None:
            data = item["data"] if isinstance(item["data"], Mapping) else {}
            return (event("", str(item["id"]), str(item.get("type", "")), str(item["actor_id"]), data),)
        return None

    def _since(self, seconds: object) -> Stamp | None:
        """Gives the instant so many seconds into the watch; None where the file does not say when that began."""
        if self._epoch is None or not isinstance(seconds, (int, float)):
            return None
        return Stamp(self._epoch + seconds, _RESOLUTION)

    def _watch(self, item: Item) -> LogRecord:
        epoch = item.get("epoch")
        if isinstance(epoch, (int, float)):
            self._epoch = float(epoch)
            what = f"the watch of {item.get('topology') or 'a cluster'} began"
            stamp = self._since(0.0)
        else:
            what = "the watch ended"
            stamp = self._since(item.get("ended_s"))
        return LogRecord(what, stamp, "info", "meshlab", "", "sample", {"interval": item.get("interval_s")})

    def _sample(self, item: Item) -> LogRecord:
        """Gives one question and what came of it; it was asked as long before its stamp as it took."""
        probe = str(item["probe"])
        of = str(item.get("component", ""))
        outcome = str(item.get("outcome", ""))
        sent = item["sent_s"]
        got = item.get("got_s")
        took = got - sent if isinstance(got, (int, float)) and isinstance(sent, (int, float)) else 0.0
        answer = item.get("answer")
        error = str(item.get("error", ""))
        told = in_words(answer) if outcome == "answered" else error
        fields = {"probe": probe, "outcome": outcome, "answer": answer, "error": error}
        text = f"{probe} of {of} {outcome}" + (f": {told}" if told else "")
        level = "info" if outcome == "answered" else "warning"
        if not self._is_news(probe, of, outcome, within(answer)):
            return LogRecord(text, self._since(got), level, "meshlab", of, took=max(0.0, took))
        if probe == "etcd" and within(answer).get("member_id"):
            fields |= {"member": within(answer)["member_id"], "node": of}
        return LogRecord(text, self._since(got), level, "meshlab", of, "sample", fields, max(0.0, took))

    def _is_news(self, probe: str, of: str, outcome: str, answer: Item) -> bool:
        """Says whether a sample differs from the one before; a boot id is asked for only now and then."""
        said = {name: value for name, value in answer.items() if name not in _ALWAYS_OTHER}
        boot = said.pop("boot_id", None) or self._last.get(("boot", of))
        news = (self._last.get((probe, of)), self._last.get(("boot", of))) != ((outcome, said), boot)
        self._last[probe, of] = (outcome, said)
        self._last["boot", of] = boot
        return news


def _step(item: Item) -> LogRecord:
    """Gives a record of our journal; of progress and of runs nothing is of note."""
    kind = str(item["kind"])
    step = str(item["step"])
    told = str(item.get("text") or "")
    what = f"step {step} {_STEPS[kind]}".strip() if step else f"run {item.get('run', '')}"
    fields = {"step": step, "run": item.get("run"), "request_id": item.get("request_id"), "became": kind}
    time = item["time"]
    stamp = Stamp(float(time), _RESOLUTION) if isinstance(time, (int, float)) else None
    level = "error" if kind in _BAD else "info"
    text = what + (f": {told}" if told else "")
    return LogRecord(text, stamp, level, "meshlab", "", "" if kind in ("progress", "run") else "step", fields)
