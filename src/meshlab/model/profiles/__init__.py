"""Workload profiles: software that meshlab can size, simulate in detail and deploy.

A workload selects a profile with `role`. Start with `table`, which lists them. Each blockchain has one module here,
and its sizes, timings and versions in ``data/chains/``. `meshlab.model.platform.profiles` has the profiles of
software that meshlab analyses but does not deploy.
"""

from meshlab.model.profiles.interface import MAIN_NETWORKS, Profile
from meshlab.model.profiles.table import (
    CHAIN_BY_PROGRAM,
    CHAINS,
    PROFILES,
    import_chain_modules,
    is_managed_role,
)

__all__ = [
    "CHAINS",
    "CHAIN_BY_PROGRAM",
    "MAIN_NETWORKS",
    "PROFILES",
    "Profile",
    "import_chain_modules",
    "is_managed_role",
]
