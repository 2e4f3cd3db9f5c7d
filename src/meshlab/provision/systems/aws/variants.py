"""Designs on AWS that can be simulated and priced, and that no plan makes."""

from __future__ import annotations

from meshlab.model import Topology
from meshlab.model.components import MachineGroup
from meshlab.model.review.interface import names
from meshlab.provision.plan.draft import CannotPlan, Draft


def insist_on_what_is_made(draft: Draft) -> None:
    """Refuses a design for which a plan would make something else than it says.

    Raises
    ------
    CannotPlan
        Its instances are behind a NAT gateway, or in an Auto Scaling group for each zone; says what to write.
    """
    if hidden := [machine.name for machine in draft.cloud if not machine.public_address]:
        raise CannotPlan(
            f"{names(hidden)} cannot reach registries or peers without a public IP: meshlab creates no NAT gateway,"
            " and KubeSpan cannot connect two sites that are both behind NAT. Set `public-address: true`; the"
            " firewall keeps the APIs closed"
        )
    if len(groups := scaling_groups(draft.topology)) > 1:
        raise CannotPlan(
            f"per-zone Auto Scaling groups ({names(groups)}) cannot be provisioned: they replace an instance on EC2"
            " health checks, losing its disk and address. Remove them from the spec (see `meshlab review`); `meshlab"
            " apply` replaces lost instances"
        )


def scaling_groups(topology: Topology) -> list[str]:
    """Gives the Auto Scaling groups of a design. For one, a plan makes single instances, and says so."""
    return [group.name for group in topology.of(MachineGroup) if group.technology == "autoscaling-group"]
