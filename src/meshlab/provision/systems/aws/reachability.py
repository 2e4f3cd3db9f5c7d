"""Check, before creating anything, that this host will be able to reach a plan's EC2 machines.

The target file's `reach` rules say how to connect to an address range: `by` public IP, an SSH bastion (``jump``), a
private route such as a VPN, or a Talos endpoint. In direct mode, meshlab calls each machine's Talos API itself.
"""

import ipaddress
from collections.abc import Iterable

from meshlab.model import Machine, Topology
from meshlab.model.firewall.rules import TALOS_API_PORTS
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.systems import ingress
from meshlab.provision.systems.aws.firewall import (
    PRIVATE_API_PORTS,
    SecurityRule,
    build_ingress_rules,
    list_allowed_peers,
)
from meshlab.provision.systems.aws.security_group import SECURITY_GROUP_STEP_ID, SecurityGroupOperation

_TALOS_API_PORT = TALOS_API_PORTS[0]


def require_reachable_machines(builder: PlanBuilder, plan: Plan) -> None:
    """Reject a plan for a real account if its machines could not be reached to configure them.

    Raises
    ------
    CannotPlan
        The plan creates a VPC for which the target has no `reach` rule, or the firewall allows no source
        from which the target can connect.
    """
    if not builder.target.real or plan.actions.get("aws/vpc") is not Action.CREATE:
        return
    reach_rules = [
        rule
        for rule in builder.target.reach
        if any(rule.matches(machine.address) for machine in builder.cloud_machines)
    ]
    names = ", ".join(machine.name for machine in builder.cloud_machines)
    aws_site = builder.cloud_machines[0].site
    network = next(site.network for site in builder.topology.sites if site.name == aws_site)
    if not reach_rules:
        raise CannotPlan(
            f"the {len(builder.cloud_machines)} machines on AWS ({names}) would be unreachable from here: they get"
            f" private addresses in a new VPC. Add a rule for {network} to `reach` in the target file:"
            f' {{"source": "{network}", "by": "public"}}; or use "jump" for an SSH bastion, "private" for a VPN'
            " (docs/bring-up.md)"
        )
    if any(rule.by == "public" for rule in reach_rules):
        _require_public_source(builder)
    calls_machines_itself = any(rule.by != "endpoint" for rule in reach_rules)
    if calls_machines_itself and (lockout := describe_lockout(plan, builder.topology)):
        raise CannotPlan(lockout)


def describe_lockout(plan: Plan, topology: Topology) -> str:
    """Say which of the APIs that direct mode needs are closed by the plan's security group; "" if none is."""
    group = next((step for step in plan if step.id == SECURITY_GROUP_STEP_ID), None)
    if group is None or plan.mode != "direct":
        return ""
    rules = SecurityGroupOperation.from_step(group).ingress
    aws_sites = {site.name for site in topology.sites if site.place == "aws-region"}
    for machine in (machine for machine in topology.machines if machine.site in aws_sites):
        ports = list(PRIVATE_API_PORTS) if machine.role == "control-plane" else [_TALOS_API_PORT]
        if closed := [str(port) for port in ports if not _list_peers(rules, port, machine)]:
            return (
                f"the security group blocks TCP {' and '.join(closed)} from outside the group, which would lock"
                f" meshlab out: {ingress.format_operators_hint(topology, machine)}"
            )
    return ""


def _list_peers(rules: Iterable[SecurityRule], port: int, machine: Machine) -> list[str]:
    """Return the CIDRs from which a machine's TCP port can be reached."""
    peers = [peer for peer in list_allowed_peers(rules, port) if peer != "self"]
    return ingress.select_usable_sources(peers, machine)


def _require_public_source(builder: PlanBuilder) -> None:
    for port, api_name in PRIVATE_API_PORTS.items():
        peers = _list_peers(build_ingress_rules(builder), port, builder.cloud_machines[0])
        if all(ipaddress.ip_network(peer).is_private for peer in peers):
            raise CannotPlan(
                f"the target connects over public IPs, but the firewall allows {api_name} (tcp {port}) only from"
                f" {', '.join(peers) or 'nowhere'}: add your public IP (such as 198.51.100.7/32) to"
                " `networks.operators`"
            )
