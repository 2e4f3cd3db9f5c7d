"""Link clocks through node leases: Kubernetes marks a node Unknown 40 to 50 s after its last renewal.

The API uses UTC, while the kubelet logs in its machine's zone (kubernetes/kubernetes#92164).
"""

import re

from meshlab.incident.clocks.constraints.interface import ConstraintExtractor
from meshlab.incident.clocks.observations import ClockObservations, ClockReading
from meshlab.incident.parse.parsers.interface import LogRecord

MIN_DETECTION_DELAY_S, DETECTION_WINDOW_S = 30.0, 60.0
"""``--node-monitor-grace-period`` is 40 s (50 s since Kubernetes 1.32), counted from the last renewal.

The next renewal is due 10 s later and is logged as failed when it times out.
"""
_LEASE_PATH_PATTERN = re.compile(r"/kube-node-lease/leases/([\w.-]+)")


class NodeLeaseExtractor(ConstraintExtractor):
    """Match a node's first failed lease renewal to its effect, the NodeStatusUnknown event."""

    kinds = ("lease", "unhealthy")

    def extract(self, record: LogRecord, reading: ClockReading, observations: ClockObservations) -> None:
        if record.kind == "lease":
            lease = _LEASE_PATH_PATTERN.search(record.text)
            if lease:
                observations.add_cause((f"{lease[1]} does not renew its lease",), reading)
        elif record.fields.get("reason") == "NodeStatusUnknown" and record.subject:
            estimated_failure = reading._replace(seconds=reading.seconds - MIN_DETECTION_DELAY_S)
            node = record.subject.rpartition("/")[2]
            observations.add_effect(
                (f"{node} does not renew its lease",), estimated_failure, DETECTION_WINDOW_S
            )
