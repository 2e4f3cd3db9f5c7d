"""Link clocks through meshlab's observer, whose polling detects boots and new leaders promptly."""

from __future__ import annotations

from collections.abc import Mapping

from meshlab.incident.clocks.constraints.elections import leads
from meshlab.incident.clocks.constraints.interface import Witness
from meshlab.incident.clocks.observations import Ledger, Moment
from meshlab.incident.clocks.streams import Stream
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.timestamps import DAY_S

ASKS_S = 10.0
"""The observer probes every responsive machine within this time."""


class Observer(Witness):
    """Order logged boots and elections before the samples that first report them."""

    kinds = ("booted", "sample")

    def __init__(self) -> None:
        self._terms: dict[Stream, int] = {}

    def look(self, said: LogRecord, at: Moment, ledger: Ledger) -> None:
        answer = said.fields.get("answer")
        if not isinstance(answer, Mapping):
            boot = said.fields.get("boot") or said.fields.get("boot_id")
            if boot and said.kind == "booted":
                ledger.begun((f"boot {boot}",), 0, at)
            return
        if answer.get("boot_id"):
            ledger.begun((f"boot {answer['boot_id']}",), 1, at, DAY_S)
        term = answer.get("term")
        leader = str(answer.get("leader") or "0").lstrip("0")
        if isinstance(term, int) and leader:
            previous_term = self._terms.get(at.stretch.stream, term)
            self._terms[at.stretch.stream] = term
            ledger.begun(leads("etcd", leader, term), 1, at, ASKS_S if previous_term < term else DAY_S)
