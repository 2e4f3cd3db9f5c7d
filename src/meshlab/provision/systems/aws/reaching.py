"""Whether the EC2 machines of a plan will be reached from here: said before anything is made."""

from __future__ import annotations

import ipaddress

from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.systems.aws.firewall import NEVER_PUBLIC, security_rules


def insist_on_a_way(draft: Draft, plan: Plan) -> None:
    """Refuses a plan on a real account whose machines nobody could configure.

    Raises
    ------
    CannotPlan
        The machines get private addresses in a network that this plan makes, and the target does not say what leads
        there; or they are reached from the internet, and the firewall lets nobody in from there.
    """
    if not draft.target.real or plan.actions.get("aws/vpc") is not Action.CREATE:
        return
    said = [rule for rule in draft.target.reach if any(rule.holds_for(m.address) for m in draft.cloud)]
    names = ", ".join(machine.name for machine in draft.cloud)
    network = next(site.network for site in draft.topology.sites if site.name == draft.cloud[0].site)
    if not said:
        raise CannotPlan(
            f"the {len(draft.cloud)} machines on AWS ({names}) would be unreachable from here: they get private"
            f' addresses in a new VPC. Add a rule for {network} to `reach` in the target file: {{"source": "'
            + network
            + '", "by": "public"}; or use "jump" for an SSH bastion, "private" for a VPN (docs/bring-up.md)'
        )
    if any(rule.by == "public" for rule in said):
        _insist_on_an_open_door(draft)


def _insist_on_an_open_door(draft: Draft) -> None:
    for port, what in NEVER_PUBLIC.items():
        peers = [
            peer
            for rule in security_rules(draft)
            if rule["protocol"] == "tcp" and rule["first"] <= port <= rule["last"]
            for peer in rule["peers"]
            if peer != "self"
        ]
        if all(ipaddress.ip_network(peer).is_private for peer in peers):
            raise CannotPlan(
                f"the target connects over public IPs, but the firewall allows {what} (tcp {port}) only from"
                f" {', '.join(peers) or 'nowhere'}: add your public IP (such as 198.51.100.7/32) to that rule's"
                " sources"
            )
