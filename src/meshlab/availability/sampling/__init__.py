"""Monte Carlo estimates of availability, to cross-check exact results and to handle models too large for them.

Start at `estimate.sample` for a circuit, `mesh.sample_mesh` for network connectivity, or
`renewal.sample_mission` for failures and repairs over time.
"""

from __future__ import annotations

from meshlab.availability.sampling.crews import Crews, Order
from meshlab.availability.sampling.intervals import HalfWidth
from meshlab.availability.sampling.mesh import MeshModel, Need, mesh_of, sample_mesh
from meshlab.availability.sampling.program import Program
from meshlab.availability.sampling.renewal import MissionSampled, sample_mission
from meshlab.availability.sampling.sampled import Sampled, sample

__all__ = [
    "Crews",
    "HalfWidth",
    "MeshModel",
    "MissionSampled",
    "Need",
    "Order",
    "Program",
    "Sampled",
    "mesh_of",
    "sample",
    "sample_mesh",
    "sample_mission",
]
