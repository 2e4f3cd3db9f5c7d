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
    """Order logged boots and elections before the samples that first report them."""

    kinds = ("booted", "sample")

    def __init__(self) -> None:
        # The last Raft term seen in each stream. Only an observed change of term is known to be recent.
        self._terms: dict[TimestampStream, int] = {}

    def extract(self, record: LogRecord, reading: ClockReading, observations: ClockObservations) -> None:
        answer = record.fields.get("answer")
        if not isinstance(answer, Mapping):
            boot = record.fields.get("boot") or record.fields.get("boot_id")
            if boot and record.kind == "booted":
                observations.add_cause((f"boot {boot}",), reading)
            return
        if answer.get("boot_id"):
            observations.add_effect((f"boot {answer['boot_id']}",), reading, DAY_S)
        term = answer.get("term")
        leader = str(answer.get("leader") or "0").lstrip("0")
        if isinstance(term, int) and leader:
            previous_term = self._terms.get(reading.section.stream, term)
            self._terms[reading.section.stream] = term
            max_delay_s = MAX_POLL_DELAY_S if previous_term < term else DAY_S
            observations.add_effect(build_leader_key("etcd", leader, term), reading, max_delay_s)
