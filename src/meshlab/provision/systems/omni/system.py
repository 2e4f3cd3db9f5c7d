"""Register the Omni operations and plan steps."""

from meshlab.provision.systems.interface import System
from meshlab.provision.systems.omni import (
    ca_rotation,
    checks,
    clusters,
    credentials,
    inspection,
    joining,
    machine_removal,
    reconfiguring,
    upgrading,
)
from meshlab.provision.systems.omni.steps import add_omni_cleanup, add_omni_removal, add_omni_steps

SYSTEM = System(
    "omni",
    operations=(
        *checks.OPERATIONS,
        *joining.OPERATIONS,
        *inspection.OPERATIONS,
        *clusters.OPERATIONS,
        *credentials.OPERATIONS,
        *machine_removal.OPERATIONS,
        *reconfiguring.OPERATIONS,
        *upgrading.OPERATIONS,
        *ca_rotation.OPERATIONS,
    ),
    bring_up=add_omni_steps,
    removal=add_omni_removal,
    after_removal=add_omni_cleanup,
)
