"""Each Talos runs six Kubernetes releases, and refuses the others."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, stated
from meshlab.review.versions.compatibility import numbers, spans, written

SOURCES = (
    "https://docs.siderolabs.com/talos/v1.13/getting-started/support-matrix",
    "https://github.com/siderolabs/terraform-provider-talos/issues/228",
    "https://github.com/siderolabs/talos/issues/11198",
)


def look(topology: Topology) -> Iterator[Finding]:
    given = topology.versions
    talos = numbers(given.talos)[:2]
    kubernetes = numbers(given.kubernetes)[:2]
    rows = {row.version: row for row in spans() if (row.what, row.needs) == ("talos", "kubernetes")}
    machines = tuple(machine.name for machine in topology.machines)
    why = "Talos checks the Kubernetes version before starting or upgrading it, and supports only tested releases."
    evidence = f"versions: talos {given.talos}, kubernetes {given.kubernetes}; "
    row = rows.get(talos)
    if row is None:
        yield Finding(
            "kubernetes-talos-mismatch",
            "info",
            machines,
            f"meshlab has no Kubernetes compatibility data for Talos {given.talos}",
            why,
            evidence + f"meshlab has data for Talos {written(min(rows))} to {written(max(rows))}",
            "Check the support matrix in the documentation of that Talos release.",
        )
    elif not row.has(kubernetes):
        # An import writes what it had to assume of a version into the gaps of some component.
        assumed = any(
            not stated(part, key) for part in topology for key in ("talos", "kubernetes", "versions")
        )
        fitting = [written(version) for version, other in sorted(rows.items()) if other.has(kubernetes)]
        yield Finding(
            "kubernetes-talos-mismatch",
            "info" if assumed else "error",
            machines,
            f"Talos {given.talos} does not support Kubernetes {given.kubernetes}, only {written(row.lowest)} to "
            f"{written(row.highest)}" + ("; one of the two versions is assumed" if assumed else ""),
            why,
            evidence + f"data/versions.csv: {row.source}",
            f"Use Kubernetes {written(row.highest)}"
            + (f", or Talos {fitting[0]} to {fitting[-1]}." if fitting else "."),
        )
