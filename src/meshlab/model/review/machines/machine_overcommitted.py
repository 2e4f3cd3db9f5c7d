"""What runs on a machine must fit its cores and memory, less what the node keeps back."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.kept_back import kept_back
from meshlab.model.review.interface import Finding, names
from meshlab.model.topology import Topology
from meshlab.model.units import size

SOURCES = ("https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/",)


def look(topology: Topology) -> Iterator[Finding]:
    for machine in topology.machines:
        here = [w for w in topology.workloads if machine.name in w.machines]
        cores, memory = kept_back(machine.role == "control-plane")
        for what, need, have, kept in (
            ("cores", sum(w.cores for w in here), float(machine.cores), cores),
            ("memory", sum(w.memory for w in here), machine.memory, memory),
        ):
            if have and need and need > have - kept:
                text = [f"{n:g}" if what == "cores" else size(n) for n in (need, have, kept)]
                yield Finding(
                    "machine-overcommitted",
                    "error",
                    (machine.name, *(w.name for w in here)),
                    f"requests by {names([w.name for w in here])} total {text[0]} {what}, but {machine.name} has "
                    f"{text[1]}, with {text[2]} reserved for the system",
                    "A pod that does not fit stays Pending or is OOM-killed.",
                    f"machines {machine.name}: {what}; workloads: {what}",
                    "Use a larger machine, or move a workload to another node.",
                ).on((machine, what), *((workload, what) for workload in here))
