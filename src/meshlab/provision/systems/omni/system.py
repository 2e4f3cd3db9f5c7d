"""Register the Omni operations and plan steps."""

from __future__ import annotations

from meshlab.provision.systems.interface import System
from meshlab.provision.systems.omni import checks, clusters, inspection, joining, leaving, rotating, upgrading
from meshlab.provision.systems.omni.steps import omni_gone, omni_removal, omni_steps

SYSTEM = System(
    "omni",
    operations=(
        *checks.OPERATIONS,
        *joining.OPERATIONS,
        *inspection.OPERATIONS,
        *clusters.OPERATIONS,
        *leaving.OPERATIONS,
        *upgrading.OPERATIONS,
        *rotating.OPERATIONS,
    ),
    bring_up=omni_steps,
    removal=omni_removal,
    gone=omni_gone,
)
