"""Link clocks through meshlab's observer, whose polling detects boots and new leaders promptly."""

from collections.abc import Mapping

from meshlab.incident.clocks.constraints.elections import build_leader_key
from meshlab.incident.clocks.constraints.interface import ConstraintExtractor
from meshlab.incident.clocks.observations import ClockObservations, ClockReading
from meshlab.incident.clocks.streams import TimestampStream
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.timestamps import DAY_S

MAX_POLL_DELAY_S = 10.0
"""The observer probes every responsive machine within this time."""


class ObserverSampleExtractor(ConstraintExtractor):
    """Order logged boots and elections (causes, rank 0) before the samples that first report them (rank 1)."""

    kinds = ("booted", "sample")

    def __init__(self) -> None:
        # The last Raft term seen in each stream. Only an observed change of term is known to be recent.
        self._terms: dict[TimestampStream, int] = {}

    def extract(self, record: LogRecord, reading: ClockReading, observations: ClockObservations) -> None:
        answer = record.fields.get("answer")
        if not isinstance(answer, Mapping):
            boot = record.fields.get("boot") or record.fields.get("boot_id")
            if boot and record.kind == "booted":
                observations.add_causal_event((f"boot {boot}",), 0, reading)
            return
        if answer.get("boot_id"):
            observations.add_causal_event((f"boot {answer['boot_id']}",), 1, reading, DAY_S)
        term = answer.get("term")
        leader = str(answer.get("leader") or "0").lstrip("0")
        if isinstance(term, int) and leader:
            previous_term = self._terms.get(reading.stretch.stream, term)
            self._terms[reading.stretch.stream] = term
            observations.add_causal_event(
                build_leader_key("etcd", leader, term),
                1,
                reading,
                MAX_POLL_DELAY_S if previous_term < term else DAY_S,
            )
