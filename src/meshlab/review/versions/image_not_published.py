"""An image that its vendor does not publish cannot be pulled: the pod waits for ever."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, stated
from meshlab.review.versions.compatibility import image, span, written

SOURCES = ("https://github.com/anza-xyz/agave/pull/10479",)


def look(topology: Topology) -> Iterator[Finding]:
    for workload in topology.workloads:
        repository = workload.image.partition("@")[0].rpartition(":")[0].removeprefix("docker.io/")
        version = image(workload.image)[1]
        row = span("image", repository)
        if row is None or not version or row.has(version) or not stated(workload, "image"):
            continue
        yield Finding(
            "image-not-published",
            "error",
            (workload.name,),
            f"{workload.name} uses {workload.image}, but {repository} has no images after {written(row.highest)}",
            "The pod will be stuck in ImagePullBackOff, which blocks bring-up.",
            f"workloads {workload.name}: image {workload.image}; source: {row.source}",
            "Build the image, push it to your registry and update `image`; see docs/bring-up.md.",
        )
