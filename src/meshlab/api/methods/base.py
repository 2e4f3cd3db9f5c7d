"""The inputs of every `Cluster` analysis: the design and the observed state."""

from __future__ import annotations

from typing import TYPE_CHECKING

from meshlab.api.design import Design

if TYPE_CHECKING:
    from meshlab.api.live.binding import InitialClusterState
    from meshlab.model import Topology


class AnalysedDesign(Design):
    """A design to analyse. A bound cluster adds its live workloads and state."""

    def _prepare_design(self) -> Topology:
        """Return the design to analyse. A bound cluster adds its running workloads."""
        return self._validated_topology

    def _observe_state(self, design: Topology) -> InitialClusterState | None:
        """The live state to start from, if there is one."""
        return None
