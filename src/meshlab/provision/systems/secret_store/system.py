"""Register the operations and plan steps of the secret store."""

from __future__ import annotations

from meshlab.provision.systems.interface import System
from meshlab.provision.systems.secret_store import operations, succession
from meshlab.provision.systems.secret_store.steps import strongbox_retired, strongbox_steps

SYSTEM = System(
    "strongbox",
    operations=(*operations.OPERATIONS, *succession.OPERATIONS),
    bring_up=strongbox_steps,
    gone=strongbox_retired,
)
