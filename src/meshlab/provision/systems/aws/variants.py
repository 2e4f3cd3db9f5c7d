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
            f"a plan makes no NAT gateway, and without a public address no image and no peer is reached by"
            f" {names(hidden)}; behind one, KubeSpan does not meet racks that are behind a NAT too. Say"
            " `public-address: true`: the firewall keeps the APIs closed"
        )
    if len(groups := scaling_groups(draft.topology)) > 1:
        raise CannotPlan(
            f"a plan makes no Auto Scaling group for each zone ({names(groups)}): each would end its instance by EC2's"
            " idea of health, and the next one has neither its disk nor its address. Take the groups out of the spec"
            " (`meshlab review` says more); `apply` replaces an instance that is gone"
        )


def scaling_groups(topology: Topology) -> list[str]:
    """Gives the Auto Scaling groups of a design. For one, a plan makes single instances, and says so."""
    return [group.name for group in topology.of(MachineGroup) if group.technology == "autoscaling-group"]
