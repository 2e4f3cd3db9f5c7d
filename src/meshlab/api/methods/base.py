"""The inputs of every `Cluster` analysis: the design and the observed state."""

from __future__ import annotations

from typing import TYPE_CHECKING

from meshlab.api.design import Design
from meshlab.model.resolved_design import mark_started

if TYPE_CHECKING:
    from meshlab.api.live.binding import InitialClusterState
    from meshlab.model import Topology


class AnalysedDesign(Design):
    """A design to analyse. A bound cluster adds its live workloads and state."""

    def _prepare_design(self) -> Topology:
        """Return the design to analyse. A bound cluster adds its running workloads."""
        return self._validated_topology

    def _prepare_observed(self) -> tuple[Topology, InitialClusterState | None]:
        """Return the design and the live state. That state says which workloads run, whatever their `starts`."""
        design = self._prepare_design()
        observed = self._observe_state(design)
        return (mark_started(design) if observed else design), observed

    def _observe_state(self, design: Topology) -> InitialClusterState | None:
        """The live state to start from, if there is one."""
        return None
