"""Kubernetes takes a node for lost 40 to 50 s after its kubelet could renew its lease for the last time.

The API writes its moments in UTC, and a kubelet its log in whatever zone its machine has (kubernetes/kubernetes#92164).
"""

from __future__ import annotations

import re

from meshlab.incident.clocks.constraints.interface import Witness
from meshlab.incident.clocks.observations import Ledger, Moment
from meshlab.incident.parse.parsers.interface import LogRecord

USUAL_S, NOTICED_S = 30.0, 60.0
"""``--node-monitor-grace-period`` is 40 s, and 50 s since Kubernetes 1.32, from the last renewal on. The next one was
due 10 s after that, and has failed when its time-out is over."""
_LEASE = re.compile(r"/kube-node-lease/leases/([\w.-]+)")


class Heartbeats(Witness):
    """Nodes whose state became unknown, and the first renewal that failed before."""

    kinds = ("lease", "unhealthy")

    def look(self, said: LogRecord, at: Moment, ledger: Ledger) -> None:
        if said.kind == "lease":
            lease = _LEASE.search(said.text)
            if lease:
                ledger.begun((f"{lease[1]} does not renew its lease",), 0, at)
        elif said.fields.get("reason") == "NodeStatusUnknown" and said.of:
            begun = at._replace(seconds=at.seconds - USUAL_S)
            node = said.of.rpartition("/")[2]
            ledger.begun((f"{node} does not renew its lease",), 1, begun, NOTICED_S)
