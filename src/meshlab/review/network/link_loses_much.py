"""A link that loses a fifth of its packets carries no TCP worth the name."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, stated

SOURCES = ("https://etcd.io/docs/v3.6/tuning/",)
LOSS = 0.2


def look(topology: Topology) -> Iterator[Finding]:
    for link in topology.links:
        if link.loss > LOSS and stated(link, "loss"):
            yield Finding(
                "link-loses-much",
                "warning",
                (link.name,),
                f"{link.name} has a permanent packet loss of {link.loss:.0%}",
                "A link's `loss` is its packet loss in normal operation. At 20 % loss, TCP stalls "
                "and etcd cannot keep a leader.",
                f"links {link.name}: loss {link.loss:g}",
                "Set `loss` to its normal value; model temporary loss with a `degrade` fault in a scenario.",
            )
