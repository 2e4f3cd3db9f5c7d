"""Link clocks through node leases: Kubernetes marks a node Unknown 40 to 50 s after its last renewal.

The API uses UTC, while the kubelet logs in its machine's zone (kubernetes/kubernetes#92164).
"""

from __future__ import annotations

import re

from meshlab.incident.clocks.constraints.interface import Witness
from meshlab.incident.clocks.observations import Ledger, Moment
from meshlab.incident.parse.parsers.interface import LogRecord

USUAL_S, NOTICED_S = 30.0, 60.0
"""``--node-monitor-grace-period`` is 40 s (50 s since Kubernetes 1.32), counted from the last renewal.

The next renewal is due 10 s later and is logged as failed when it times out.
"""
_LEASE = re.compile(r"/kube-node-lease/leases/([\w.-]+)")


class Heartbeats(Witness):
    """Match a NodeStatusUnknown event to the node's first failed lease renewal."""

    kinds = ("lease", "unhealthy")

    def look(self, said: LogRecord, at: Moment, ledger: Ledger) -> None:
        if said.kind == "lease":
            lease = _LEASE.search(said.text)
            if lease:
                ledger.begun((f"{lease[1]} does not renew its lease",), 0, at)
        elif said.fields.get("reason") == "NodeStatusUnknown" and said.of:
            estimated_failure = at._replace(seconds=at.seconds - USUAL_S)
            node = said.of.rpartition("/")[2]
            ledger.begun((f"{node} does not renew its lease",), 1, estimated_failure, NOTICED_S)
