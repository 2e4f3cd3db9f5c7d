"""Vault cannot write its audit log, and answers nothing that it cannot write down: a full volume, as a rule.

The pod stays unsealed and votes. Where it is the active one it stays that, so nobody serves; of a standby nothing is
noticed until it takes over. It is over as soon as there is room (hashicorp/vault, issues 3725 and 18943).
"""

from __future__ import annotations

from meshlab.model.topology import Topology
from meshlab.simulate.scenario.kinds.interface import Effects, Given, called
from meshlab.simulate.scenario.kinds.services.members import OfMembers


class BlockAudit(OfMembers):
    name = "block-audit"

    def strike(self, fault: Given, topology: Topology, effects: Effects) -> None:
        for member in self.members(fault, topology):
            effects.mute.setdefault(member, []).append(self.window(fault, "stopped writing its audit log"))

    def says(self, fault: Given) -> str:
        return f"{called(fault)} cannot write its audit log"
