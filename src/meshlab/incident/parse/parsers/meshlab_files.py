"""Parse the files that meshlab writes: run journals, collected Talos events and observer samples.

Journal and sample timestamps come from the clock of the host that ran meshlab.
"""

from collections.abc import Iterable

from meshlab.base.parsing.coercion import as_mapping
from meshlab.incident.collect.observe.samples import FORMAT
from meshlab.incident.parse.parsers.interface import Item, LogParser, LogRecord, omit_keys
from meshlab.incident.parse.parsers.sidero.machine import decode_xid_time, format_plain, make_machine_event
from meshlab.incident.parse.timestamps import ParsedTimestamp

_STEP_LABELS = {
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
_FAILURE_KINDS = ("failed", "needs-you", "refused")
_RESOLUTION_S = 1e-6
_VOLATILE_FIELDS = (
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
"""Response fields that change constantly or appear only occasionally. They do not count as a state change."""


class MeshlabFileParser(LogParser):
    """Parses meshlab's files. Sample times are relative to the epoch in the file's first line."""

    name = "meshlab"

    def __init__(self) -> None:
        self._epoch: float | None = None
        # The last result by (probe, component), and the last boot ID by ("boot", component).
        self._previous_results: dict[tuple[str, str], object] = {}

    def for_new_file(self) -> LogParser:
        return MeshlabFileParser()

    def parse_item(self, item: Item) -> Iterable[LogRecord] | None:
        if "probe" in item and "sent_s" in item:
            return (self._parse_sample(item),)
        if item.get("format") == FORMAT or "ended_s" in item:
            return (self._parse_watch_marker(item),)
        if "step" in item and "time" in item and str(item.get("kind")) in _STEP_LABELS:
            return (_parse_journal_entry(item),)
        if "actor_id" in item and "data" in item and decode_xid_time(str(item.get("id"))) is not None:
            data = as_mapping(item["data"])
            return (
                make_machine_event(
                    "", str(item["id"]), str(item.get("type", "")), str(item["actor_id"]), data
                ),
            )
        return None

    def _make_timestamp(self, seconds: object) -> ParsedTimestamp | None:
        """Convert seconds since the start of the watch to a timestamp. Return None if the start is unknown."""
        if self._epoch is None or not isinstance(seconds, (int, float)):
            return None
        return ParsedTimestamp(self._epoch + seconds, _RESOLUTION_S)

    def _parse_watch_marker(self, item: Item) -> LogRecord:
        epoch = item.get("epoch")
        if isinstance(epoch, (int, float)):
            self._epoch = float(epoch)
            summary = f"the watch of {item.get('topology') or 'a cluster'} began"
            timestamp = self._make_timestamp(0.0)
        else:
            summary = "the watch ended"
            timestamp = self._make_timestamp(item.get("ended_s"))
        return LogRecord(
            summary, timestamp, "info", "meshlab", "", "sample", {"interval": item.get("interval_s")}
        )

    def _parse_sample(self, item: Item) -> LogRecord:
        """Parse a probe result. Its timestamp is the time of the response."""
        probe = str(item["probe"])
        component = str(item.get("component", ""))
        outcome = str(item.get("outcome", ""))
        sent_s = item["sent_s"]
        received_s = item.get("got_s")
        is_timed = isinstance(received_s, (int, float)) and isinstance(sent_s, (int, float))
        duration_s = max(0.0, item["got_s"] - sent_s) if is_timed else 0.0
        answer = item.get("answer")
        error = str(item.get("error", ""))
        details = format_plain(answer) if outcome == "answered" else error
        fields = {"probe": probe, "outcome": outcome, "answer": answer, "error": error}
        text = f"{probe} of {component} {outcome}" + (f": {details}" if details else "")
        level = "info" if outcome == "answered" else "warning"
        timestamp = self._make_timestamp(received_s)
        if not self._track_change(probe, component, outcome, as_mapping(answer)):
            return LogRecord(text, timestamp, level, "meshlab", component, duration_s=duration_s)
        if probe == "etcd" and as_mapping(answer).get("member_id"):
            fields |= {"member": as_mapping(answer)["member_id"], "node": component}
        return LogRecord(
            text, timestamp, level, "meshlab", component, kind="sample", fields=fields, duration_s=duration_s
        )

    def _track_change(self, probe: str, component: str, outcome: str, answer: Item) -> bool:
        """Store a sample and return whether it differs from the previous one. Only some samples have a boot ID."""
        stable_fields = omit_keys(answer, *_VOLATILE_FIELDS)
        previous_boot_id = self._previous_results.get(("boot", component))
        previous_result = self._previous_results.get((probe, component))
        boot_id = stable_fields.pop("boot_id", None) or previous_boot_id
        self._previous_results[probe, component] = (outcome, stable_fields)
        self._previous_results["boot", component] = boot_id
        return previous_result != (outcome, stable_fields) or previous_boot_id != boot_id


def _parse_journal_entry(item: Item) -> LogRecord:
    """Parse a run journal entry. Progress and run entries get no event kind."""
    kind = str(item["kind"])
    step = str(item["step"])
    details = str(item.get("text") or "")
    summary = f"step {step} {_STEP_LABELS[kind]}".strip() if step else f"run {item.get('run', '')}"
    fields = {"step": step, "run": item.get("run"), "request_id": item.get("request_id"), "became": kind}
    time = item["time"]
    timestamp = ParsedTimestamp(float(time), _RESOLUTION_S) if isinstance(time, (int, float)) else None
    level = "error" if kind in _FAILURE_KINDS else "info"
    text = summary + (f": {details}" if details else "")
    return LogRecord(
        text, timestamp, level, "meshlab", "", "" if kind in ("progress", "run") else "step", fields
    )
