"""Reject AWS designs that can be simulated and priced but not provisioned."""

from meshlab.model import Topology
from meshlab.model.components import MachineGroup
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.review.interface import join_names


def require_supported_design(builder: PlanBuilder) -> None:
    """Raise `CannotPlan` if instances need a NAT gateway, or an Auto Scaling group cannot be created as specified."""
    private_machines = [machine.name for machine in builder.cloud_machines if not machine.public_address]
    if private_machines and not _is_within_existing_vpc(builder.topology):
        raise CannotPlan(
            f"{join_names(private_machines)} cannot reach registries or peers without a public IP: meshlab creates no"
            " NAT gateway, and KubeSpan cannot connect two sites that are both behind NAT. Set"
            " `public-address: true`; the firewall keeps the APIs closed"
        )
    if len(groups := list_scaling_groups(builder.topology)) > 1:
        raise CannotPlan(
            f"per-zone Auto Scaling groups ({join_names(groups)}) would replace an instance on EC2 health checks,"
            " losing its disk and address. Set `provision: true` to create them with replacement suspended,"
            " or remove them from the spec; `meshlab apply` replaces lost instances"
        )
    for group in (
        candidate for candidate in builder.topology.get_components(MachineGroup) if candidate.provision
    ):
        if group.technology != "autoscaling-group":
            raise CannotPlan(
                f"group {group.name}: `provision: true` requires `technology: autoscaling-group`"
            )
        if non_ec2 := [
            name for name in group.machines if builder.topology.machine(name) not in builder.cloud_machines
        ]:
            raise CannotPlan(
                f"Auto Scaling group {group.name} can hold only EC2 instances: remove {join_names(non_ec2)}"
            )


def _is_within_existing_vpc(topology: Topology) -> bool:
    """Return whether all machines are in an existing VPC, which may have its own NAT gateway."""
    sites = {site.name for site in topology.sites if site.vpc_id}
    return all(machine.site in sites for machine in topology.machines)


def list_scaling_groups(topology: Topology, *, provisioned: bool = False) -> list[str]:
    """Return the Auto Scaling groups that are only modelled, or those that a bring-up creates."""
    groups = (
        group for group in topology.get_components(MachineGroup) if group.technology == "autoscaling-group"
    )
    return [group.name for group in groups if group.provision == provisioned]
