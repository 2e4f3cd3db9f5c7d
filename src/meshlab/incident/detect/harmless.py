"""What looks like a fault and is none."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from meshlab.incident.detect.interface import Evidence, Finding, distinct, places, span
from meshlab.incident.detect.words import first, times
from meshlab.incident.store.rows import Row

KIND = "probe"


def probes(evidence: Evidence) -> Iterator[Finding]:
    """Connections that somebody opened and closed without a word, which a program that wants TLS logs as refused.

    Load balancers and the kubelet look in this way whether a port is open, and clients with several endpoints keep one
    of the connections that they open (etcd-io/etcd#9285, #10391, #12779). A client that is really refused says why.
    """
    of: dict[str, list[Row]] = defaultdict(list)
    for row in distinct(evidence.of(KIND)):
        of[row.component or row.actor].append(row)
    for component, rows in sorted(of.items()):
        who = sorted({str(row.keys["by"]) for row in rows if row.keys.get("by")})
        text = f"{component} logged connections that closed before the TLS handshake {times(len(rows))}"
        text += f" (from {first(who)})" if who else ""
        text += "; this is typical of TCP health checks and harmless"
        start, end = span(rows)
        yield Finding(KIND, component, text, start, end, None, places(rows))
