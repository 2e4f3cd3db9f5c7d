"""All faults that evidence can name."""

from __future__ import annotations

from meshlab.incident.catalogue import chains, etcd, kubernetes, machines, network, vault
from meshlab.incident.catalogue.interface import Fault

FAULTS: dict[str, Fault] = {
    **etcd.FAULTS,
    **vault.FAULTS,
    **machines.FAULTS,
    **network.FAULTS,
    **kubernetes.FAULTS,
    **chains.FAULTS,
}
"""By the kind of the finding that tells of it, or by `Finding.fault` where one kind tells of several."""
