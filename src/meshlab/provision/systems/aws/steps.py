"""Plan steps that create and delete the AWS network, security group, keys, instances and addresses."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from meshlab.live.aws.volumes import Volume
from meshlab.model import Machine, Site, State, Zone
from meshlab.planning.tables import PRICED_REGION, priced_in, prices
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Cost, Effect, Step
from meshlab.provision.systems.aws import addresses, instances, network, preflight, scaling
from meshlab.provision.systems.aws.access import keys, sealing
from meshlab.provision.systems.aws.access.keys import DAYS, DISK_KEY, disk_key_step
from meshlab.provision.systems.aws.access.policy import document, rights, statements
from meshlab.provision.systems.aws.access.sealing import seal_name, seal_steps
from meshlab.provision.systems.aws.addresses import ENDPOINT, address_step, endpoint_step, own_name
from meshlab.provision.systems.aws.calls import CALL, REMOVE, TAG
from meshlab.provision.systems.aws.firewall import egress_rules, rules_are_assumed, security_rules
from meshlab.provision.systems.aws.volume import monthly, system_volume, volume_of

OPERATIONS = {
    operation.name: operation
    for module in (preflight, network, keys, sealing, instances, addresses, scaling)
    for operation in module.OPERATIONS
}
INSTANCES = Takes(25.0, 0.4, 1.0)
TERMINATE = Takes(45.0, 0.4, 1.0)

_ASSUMED_RULES = (
    "The imported design has no firewall, so default rules are assumed for the emulator."
    " A real target needs `firewalls` in the spec."
)
_ATTACHED = (
    "Launches the instance with its fixed address; a later step attaches it to its Auto Scaling group."
)
_NOT_A_GROUP = (
    "Uses a standalone instance: an Auto Scaling group terminates before replacing, may terminate a healthy voter to"
    " rebalance zones, has no fixed addresses and ignores etcd quorum."
)


def aws_steps(draft: Draft) -> None:
    """Add the steps from an empty account to running instances, if any machine is on AWS."""
    if not draft.cloud:
        return
    _check(draft.cloud)
    first = len(draft.steps)
    _network(draft, _preflight(draft))
    _machines(draft)
    scaling.group_steps(draft)
    # The preflight step lists the permissions of all AWS steps.
    iam_actions = list(rights(draft.steps[first:], OPERATIONS, mending=False))
    draft.steps[first] = replace(
        draft.steps[first], settings={**draft.steps[first].settings, "rights": iam_actions}
    )


def policy(plan: Plan, region: str) -> dict[str, Any]:
    """Return the IAM policy needed to run a plan, limited to the region and to the cluster's tag or name."""
    dns_operations = (addresses.PrivateName.name, addresses.LeavesName.name)
    name = next((step.settings["name"] for step in plan if step.operation in dns_operations), "")
    return document(statements(rights(plan, OPERATIONS), plan.cluster, region, name))


def _zones(draft: Draft) -> list[Zone]:
    return [
        zone for zone in draft.topology.of(Zone) if any(machine.zone == zone.name for machine in draft.cloud)
    ]


def _site(draft: Draft) -> Site:
    return next(site for site in draft.topology.sites if site.name == draft.cloud[0].site)


def _instance_store(draft: Draft) -> list[dict[str, Any]]:
    """Return the data disk sizes of each instance that keeps user volumes on data disks."""
    local = [
        workload for workload in draft.topology.workloads if workload.volume == "local" and workload.volumes
    ]
    return [
        {"name": machine.name, "instance_type": machine.instance_type, "sizes": sizes}
        for machine in draft.cloud
        if any(machine.name in workload.machines for workload in local)
        and (sizes := [int(disk.size) for disk in machine.disks if not disk.system])
    ]


def _preflight(draft: Draft) -> str:
    machines = draft.cloud
    return draft.add(
        "aws/preflight",
        "aws.preflight",
        "Check the AWS account",
        "Checks zones, AMI, instance type, quotas and permissions before creating anything.",
        CALL,
        settings={
            "zones": {zone.name: zone.zone_id for zone in _zones(draft)},
            "instance_type": machines[0].instance_type,
            "talos": draft.topology.versions.talos,
            "cores": sum(machine.cores for machine in machines),
            "machines": len(machines),
            "addresses": sum(machine.elastic_ip for machine in machines),
            "name": own_name(draft),
            **({"instance_store": needs} if (needs := _instance_store(draft)) else {}),
        },
    )


def _network(draft: Draft, checked: str) -> None:
    topology = draft.topology
    machines = draft.cloud
    site = _site(draft)
    vpc = draft.add(
        "aws/vpc",
        "aws.vpc",
        f"Create the VPC {site.network}",
        "A dedicated control-plane network that does not overlap the pod or service CIDRs.",
        CALL,
        checked,
        settings={"part": "vpc", "cidr": site.network},
        natural_key="tag meshlab:part=vpc",
    )
    vpc_dns = draft.add(
        "aws/vpc-dns",
        "aws.vpc-dns",
        "Enable DNS in the VPC",
        "Talos needs DNS to reach registries and time servers. AWS sets one VPC attribute per call.",
        CALL,
        vpc,
        reads=(vpc,),
        settings={"part": "vpc"},
    )
    if name := own_name(draft):
        endpoint_step(draft, name, vpc, vpc_dns)
    subnets = [
        draft.add(
            f"aws/subnet-{zone.name}",
            "aws.subnet",
            f"Create the subnet {zone.subnet} in {zone.name}",
            "With one subnet and one etcd voter per zone, a zone outage costs only one vote.",
            CALL,
            vpc,
            settings={
                "part": f"subnet-{zone.name}",
                "zone": zone.name,
                "cidr": zone.subnet,
                "public": any(
                    machine.public_address and not machine.elastic_ip
                    for machine in machines
                    if machine.zone == zone.name
                ),
            },
            natural_key=f"tag meshlab:part=subnet-{zone.name}; VPC and {zone.subnet}",
        )
        for zone in _zones(draft)
    ]
    gateway = draft.add(
        "aws/gateway",
        "aws.gateway",
        "Create and attach the internet gateway",
        "Keeps each control-plane node's WireGuard port reachable, which a NAT gateway would not.",
        CALL,
        vpc,
        reads=(vpc,),
        settings={"part": "gateway"},
        natural_key="tag meshlab:part=gateway; one per VPC",
    )
    draft.add(
        "aws/routes",
        "aws.route-table",
        "Create the route table with the default route",
        "A dedicated route table keeps changes to the VPC's main route table from affecting the subnets.",
        CALL,
        gateway,
        *subnets,
        reads=(gateway, *subnets),
        settings={"part": "routes", "subnets": subnets},
        natural_key="client token; tag meshlab:part=routes",
    )
    draft.add(
        "aws/security-group",
        "aws.security-group",
        "Create the security group",
        "Opens UDP 51820 for KubeSpan (the vendor's guide mistakenly has TCP). Ports 6443 and 50000 are open only to"
        " cluster nodes and operator CIDRs.",
        CALL,
        vpc,
        settings={
            "part": "control-plane",
            "description": f"control plane of {topology.name}",
            "rules": security_rules(draft),
            "egress": egress_rules(draft),
        },
        natural_key="VPC and name; tag meshlab:part=control-plane",
        caution=_ASSUMED_RULES if rules_are_assumed(draft) else "",
    )


def _machines(draft: Draft) -> None:
    machines = draft.cloud
    preflight_step = "aws/preflight"
    group = "aws/security-group"
    key = disk_key_step(draft, preflight_step)
    volumes = {machine.name: system_volume(machine) for machine in machines}
    auto_unseal_steps = seal_steps(draft, preflight_step)
    grouped = scaling.grouped_machines(draft.topology)
    template = draft.add(
        "aws/launch-template",
        "aws.launch-template",
        "Create the launch template",
        "Sets a pinned AMI, an encrypted gp3 volume, termination protection and IMDSv2 (unreachable from pods unless"
        " Vault uses KMS auto-unseal).",
        CALL,
        group,
        preflight_step,
        key,
        *auto_unseal_steps,
        reads=(preflight_step, group, key),
        settings={
            "part": "template",
            "instance_type": machines[0].instance_type,
            **volumes[machines[0].name],
            # To use the instance role, Vault pods must reach the metadata service, which takes one more hop.
            "hop_limit": 2 if auto_unseal_steps else 1,
            "profile": seal_name(draft) if auto_unseal_steps else None,
            # Creating a group checks ec2:RunInstances on the bare template, which the IAM policy allows only if tagged.
            **({"tags": {TAG: draft.topology.name}} if grouped else {}),
        },
        natural_key="client token; template name",
    )
    launched = [
        draft.add(
            f"aws/{machine.name}",
            "aws.instance",
            f"Launch {machine.name} in {machine.zone}",
            _ATTACHED if machine.name in grouped else _NOT_A_GROUP,
            CALL,
            template,
            key,
            "aws/routes",
            f"aws/subnet-{machine.zone}",
            *(["omni/join-token"] if draft.mode == "omni" else []),
            settings={
                "part": machine.name,
                "machine": machine.name,
                "instance_type": machine.instance_type,
                "subnet": f"aws/subnet-{machine.zone}",
                "address": machine.address,
                **volumes[machine.name],
                **({"joins": True} if draft.mode == "omni" else {}),
            },
            natural_key=f"client token; tag meshlab:part={machine.name}",
            effects=(Effect(machine.name, after=State.BOOTING),),
            cost=_cost(machine, _site(draft).region, volume_of(volumes[machine.name])),
        )
        for machine in machines
    ]
    running = draft.add(
        "aws/running",
        "aws.running",
        "Wait for the EC2 instances to start",
        "An accepted EC2 launch can still fail (capacity, KMS key); this step reports the reason from AWS.",
        INSTANCES,
        *launched,
        reads=tuple(launched),
        settings={"instances": launched},
    )
    for machine in machines:
        if machine.elastic_ip:
            address_step(draft, machine, running, f"aws/{machine.name}")


def _check(machines: tuple[Machine, ...]) -> None:
    instance_types = {machine.instance_type for machine in machines}
    if len(instance_types) != 1 or not all(instance_types):
        raise CannotPlan(
            f"all EC2 machines need the same instance type, but the spec has {sorted(instance_types)}"
        )
    without_zone = [machine.name for machine in machines if not machine.zone]
    if without_zone:
        raise CannotPlan(
            f"{', '.join(without_zone)}: set `zone` in the spec; each EC2 machine needs an availability zone"
        )


def _what_may_be_there(draft: Draft) -> dict[str, Step]:
    """Return the creation steps by id, including Elastic IPs and a DNS zone that an earlier spec may have had."""
    creation = Draft(draft.topology, draft.target, mode=draft.mode)
    aws_steps(creation)
    for machine in creation.cloud:
        address_step(creation, machine)
    if creation.cloud:
        endpoint_step(creation, own_name(creation), "aws/vpc")
    return {step.id: step for step in creation.steps}


def aws_removal(draft: Draft) -> None:
    """Add the steps that delete all AWS resources, in dependency order."""
    by_id = _what_may_be_there(draft)
    if draft.copies:
        by_id.pop("aws/vault-key", None)
    before = [step.id for step in draft.steps]
    subnets = [step for step in by_id if step.startswith("aws/subnet-")]
    groups = scaling.group_removals(draft, *before)
    last = []
    for machine in draft.cloud:
        needs = [groups.pop(machine.name)] if machine.name in groups else before
        last.append(_remove(draft, by_id[f"aws/{machine.name}"], TERMINATE, *needs))
    last += groups.values()
    for group in (
        [*(f"aws/address-{machine.name}" for machine in draft.cloud), ENDPOINT, "aws/launch-template"],
        ["aws/vault-role"],
        ["aws/vault-key", DISK_KEY],
        ["aws/security-group"],
        ["aws/routes"],
        ["aws/gateway"],
        subnets,
        ["aws/vpc"],
    ):
        last = [_remove(draft, by_id[step_id], CALL, *last) for step_id in group if step_id in by_id] or last


def remove_instance(draft: Draft, machine: Machine, *needs: str) -> str:
    """Add the steps that terminate an instance and release its Elastic IP. Return the last step's id."""
    by_id = _what_may_be_there(draft)
    group = scaling.group_removals(draft, *needs, only=machine.name).values()
    terminated = _remove(draft, by_id[f"aws/{machine.name}"], TERMINATE, *needs, *group)
    return (
        _remove(draft, by_id[f"aws/address-{machine.name}"], CALL, terminated)
        if machine.elastic_ip
        else terminated
    )


def aws_gone(draft: Draft, remains: Sequence[str] = ()) -> None:
    """Add the check that nothing is left on AWS. `remains` is what an AWS-only destroy leaves elsewhere."""
    if not draft.cloud:
        return
    key = _what_may_be_there(draft).get("aws/vault-key") if draft.copies else None
    caution = (
        f"KMS key {key.settings['alias']} is kept and still billed because Vault snapshots need it"
        f" ({', '.join(draft.copies)}). To delete it, remove them from the cluster's `copies` folder and destroy"
        " again"
        if key
        else ""
    )
    draft.add(
        "verify/nothing-left",
        "aws.nothing-left",
        "Verify that no AWS resources remain",
        "Searches AWS for leftover tagged resources, those in meshlab's journal and those created by Kubernetes.",
        CALL,
        *draft.ends,
        system="verify",
        intent="check",
        settings=({"kept": key.settings["alias"]} if key else {})
        | ({"remains": list(remains)} if remains else {}),
        caution=caution,
    )


_OPPOSITE = {"Create and attach": "Delete", "Create": "Delete", "Launch": "Terminate", "Allocate": "Release"}
_LOST_WITH = {DISK_KEY: "Snapshots of control-plane disks", "aws/vault-key": "Vault snapshots"}
_UNDONE = re.compile("|".join(_OPPOSITE))


def _remove(draft: Draft, step: Step, takes: Takes, *needs: str) -> str:
    effects = tuple(Effect(effect.component, after=State.DOWN) for effect in step.effects)
    draft.add(
        f"{REMOVE}{step.id}",
        step.operation,
        _UNDONE.sub(lambda match: _OPPOSITE[match[0]], step.title, count=1),
        "Destroys the instance and all data on its disks, including any etcd and Vault data."
        if step.operation == "aws.instance"
        else "Permanently removes this AWS resource, after those that depend on it.",
        takes,
        *needs,
        system="aws",
        intent="remove",
        settings=step.settings,
        natural_key=step.natural_key,
        effects=effects,
        cost=replace(step.cost),
        caution=f"{_LOST_WITH[step.id]} become unreadable in {DAYS} days, unless you run `aws kms cancel-key-deletion`"
        if step.id in _LOST_WITH
        else "",
    )
    return f"{REMOVE}{step.id}"


def _cost(machine: Machine, region: str, volume: Volume) -> Cost:
    """Return the cost of an instance, its public IP and its root volume, at regional prices where available."""
    table = prices()
    instance_type = machine.instance_type
    hourly = table["public-ipv4"].mid if machine.public_address else 0.0
    monthly_storage = monthly(volume, region)
    row = table.get(priced_in(instance_type, region), table.get(instance_type))
    if row is None:
        return Cost(
            hourly,
            monthly_storage,
            "storage and IP only",
            f"{instance_type}: add its price to data/prices.csv",
        )
    uses_fallback_region = priced_in(instance_type, region) not in table
    source = f"{row.source}; {PRICED_REGION} price used for {region}" if uses_fallback_region else row.source
    return Cost(hourly + row.mid, monthly_storage, source)
