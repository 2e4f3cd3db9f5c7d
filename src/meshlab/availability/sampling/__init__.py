"""Monte Carlo estimates of availability, to cross-check exact results and to handle models too large for them.

Start at `estimate.sample` for a circuit, `mesh.sample_mesh` for network connectivity, or
`renewal.sample_mission` for failures and repairs over time.
"""

from __future__ import annotations

from meshlab.availability.sampling.crews import Crews, RepairOrder
from meshlab.availability.sampling.estimate import UnavailabilityEstimate, sample
from meshlab.availability.sampling.intervals import HalfWidth
from meshlab.availability.sampling.mesh import MeshModel, QuorumRequirement, build_mesh_model, sample_mesh
from meshlab.availability.sampling.program import CircuitProgram
from meshlab.availability.sampling.renewal import MissionEstimate, sample_mission

__all__ = [
    "CircuitProgram",
    "Crews",
    "HalfWidth",
    "MeshModel",
    "MissionEstimate",
    "QuorumRequirement",
    "RepairOrder",
    "UnavailabilityEstimate",
    "build_mesh_model",
    "sample",
    "sample_mesh",
    "sample_mission",
]
