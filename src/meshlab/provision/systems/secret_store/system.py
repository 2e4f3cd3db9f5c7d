"""Register the operations and plan steps of the secret store."""

from meshlab.provision.systems.interface import System
from meshlab.provision.systems.secret_store import ca_rotation, operations
from meshlab.provision.systems.secret_store.steps import add_archive_step, add_secret_store_steps

SYSTEM = System(
    "strongbox",
    operations=(
        operations.AdoptResources,
        operations.TalosSecrets,
        operations.AdminTalosconfig,
        operations.ArchiveSecrets,
        ca_rotation.AdvanceCaRotation,
        ca_rotation.UpdateMachineCas,
    ),
    bring_up=add_secret_store_steps,
    after_removal=add_archive_step,
)
