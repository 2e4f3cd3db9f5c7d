"""Plan steps that create and delete the AWS network, security group, keys, instances and addresses."""

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from meshlab.model import Machine, Site, State, Zone
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect, Step
from meshlab.provision.systems.aws import addresses, existing_network, leftovers, network, scaling
from meshlab.provision.systems.aws.access import keys
from meshlab.provision.systems.aws.access.auto_unseal import add_auto_unseal_steps, get_unseal_resource_name
from meshlab.provision.systems.aws.access.keys import DISK_KEY_STEP_ID, KEY_DELETION_DAYS, add_disk_key_step
from meshlab.provision.systems.aws.access.policy import (
    build_policy_document,
    build_statements,
    collect_iam_actions,
)
from meshlab.provision.systems.aws.account import PREFLIGHT_STEP_ID
from meshlab.provision.systems.aws.addresses import (
    ENDPOINT_STEP_ID,
    add_elastic_ip_step,
    add_endpoint_step,
    get_managed_dns_name,
)
from meshlab.provision.systems.aws.calls import AWS_CALL_DURATION, CLUSTER_TAG
from meshlab.provision.systems.aws.existing_network import ExistingNetwork, ExistingResource
from meshlab.provision.systems.aws.firewall import build_egress_rules, build_ingress_rules, uses_default_rules
from meshlab.provision.systems.aws.instances import Ec2Instance, InstancesRunning
from meshlab.provision.systems.aws.launch_template import TEMPLATE_STEP_ID, LaunchTemplate
from meshlab.provision.systems.aws.preflight import AwsPreflight, InstanceStoreNeed
from meshlab.provision.systems.aws.security_group import SECURITY_GROUP_STEP_ID, SecurityGroupOperation
from meshlab.provision.systems.aws.volume import build_root_volume

INSTANCE_START_DURATION = StepDuration(25.0, 0.4, 1.0)
TERMINATE_DURATION = StepDuration(45.0, 0.4, 1.0)

_DEFAULT_RULES_CAUTION = (
    "The imported design has no firewall, so default rules are assumed for the emulator."
    " A real target needs `firewalls` in the spec."
)
_GROUPED_INSTANCE_REASON = (
    "Launches the instance with its fixed address; a later step attaches it to its Auto Scaling group."
)
_STANDALONE_INSTANCE_REASON = (
    "Uses a standalone instance: an Auto Scaling group terminates before replacing, may terminate a healthy voter to"
    " rebalance zones, has no fixed addresses and ignores etcd quorum."
)


def add_aws_steps(builder: PlanBuilder) -> None:
    """Add the steps from an empty account to running instances, if any machine is on AWS."""
    if not builder.cloud_machines:
        return
    _validate_machines(builder.cloud_machines)
    preflight_index = len(builder.steps)
    existing = existing_network.find_existing_network(
        builder, _get_aws_site(builder), _get_used_zones(builder)
    )
    preflight_step = _add_preflight_step(builder, existing)
    if existing:
        vpc = existing_network.add_existing_network_steps(builder, existing, preflight_step)
        if name := get_managed_dns_name(builder):
            add_endpoint_step(builder, name, vpc)
    else:
        vpc = _add_network_steps(builder, preflight_step)
    _add_security_group_step(builder, vpc)
    _add_machine_steps(builder)
    scaling.add_group_steps(builder)
    # The preflight step lists the permissions of all AWS steps.
    iam_actions = collect_iam_actions(builder.steps[preflight_index:], include_repairs=False)
    step = builder.steps[preflight_index]
    builder.steps[preflight_index] = step.with_operation(
        replace(AwsPreflight.from_step(step), iam_actions=iam_actions)
    )


def build_plan_policy(plan: Plan, region: str) -> dict[str, Any]:
    """Return the IAM policy needed to run a plan, limited to the region and to the cluster's tag or name."""
    dns_name = ""
    existing_ids = []
    for step in plan:
        operation = step.read_operation()
        if isinstance(operation, addresses.EndpointZone):
            dns_name = operation.dns_name
        elif isinstance(operation, ExistingResource):
            existing_ids.append(operation.id)
    statements = build_statements(collect_iam_actions(plan), plan.cluster, region, dns_name, existing_ids)
    return build_policy_document(statements)


def _get_used_zones(builder: PlanBuilder) -> list[Zone]:
    return [
        zone
        for zone in builder.topology.get_components(Zone)
        if any(machine.zone == zone.name for machine in builder.cloud_machines)
    ]


def _get_aws_site(builder: PlanBuilder) -> Site:
    return next(site for site in builder.topology.sites if site.name == builder.cloud_machines[0].site)


def _list_instance_store_needs(builder: PlanBuilder) -> tuple[InstanceStoreNeed, ...]:
    """Return the data disks of each instance that keeps user volumes on data disks."""
    machines_with_volumes: set[str] = set()
    for workload in builder.topology.workloads:
        if workload.volume == "local" and workload.volumes:
            machines_with_volumes.update(workload.machines)
    needs = []
    for machine in builder.cloud_machines:
        sizes = [int(disk.size) for disk in machine.disks if not disk.system]
        if sizes and machine.name in machines_with_volumes:
            needs.append(
                InstanceStoreNeed(machine=machine.name, instance_type=machine.instance_type, sizes=sizes)
            )
    return tuple(needs)


def _add_preflight_step(builder: PlanBuilder, existing: ExistingNetwork | None) -> str:
    machines = builder.cloud_machines
    elastic_ip_count = sum(machine.elastic_ip for machine in machines)
    operation = AwsPreflight(
        zone_ids={zone.name: zone.zone_id for zone in _get_used_zones(builder)},
        instance_type=machines[0].instance_type,
        talos_version=builder.topology.versions.talos,
        cores=sum(machine.cores for machine in machines),
        instance_count=len(machines),
        elastic_ip_count=elastic_ip_count,
        dns_name=get_managed_dns_name(builder),
        network=existing,
        instance_store=_list_instance_store_needs(builder),
    )
    if any(machine.instance_type != operation.instance_type for machine in machines):
        operation.placements = tuple((machine.instance_type, machine.zone) for machine in machines)
    return builder.add(
        PREFLIGHT_STEP_ID,
        operation,
        title="Check the AWS account",
        why="Checks zones, AMI, instance type, quotas and permissions before creating anything.",
        duration=AWS_CALL_DURATION,
    )


def _add_network_steps(builder: PlanBuilder, preflight_step: str) -> str:
    """Add the steps that create the VPC, subnets and routes. Return the id of the VPC's step."""
    site = _get_aws_site(builder)
    vpc = builder.add(
        "aws/vpc",
        network.VpcOperation(part="vpc", cidr=site.network),
        title=f"Create the VPC {site.network}",
        why="A dedicated control-plane network that does not overlap the pod or service CIDRs.",
        duration=AWS_CALL_DURATION,
        needs=[preflight_step],
        natural_key="tag meshlab:part=vpc",
    )
    vpc_dns = builder.add(
        "aws/vpc-dns",
        network.VpcDns(part="vpc"),
        title="Enable DNS in the VPC",
        why="Talos needs DNS to reach registries and time servers. AWS sets one VPC attribute per call.",
        duration=AWS_CALL_DURATION,
        needs=[vpc],
        reads=(vpc,),
    )
    if name := get_managed_dns_name(builder):
        add_endpoint_step(builder, name, vpc, vpc_dns)
    subnets = tuple(_add_subnet_step(builder, zone, vpc) for zone in _get_used_zones(builder))
    gateway = builder.add(
        "aws/gateway",
        network.InternetGatewayOperation(part="gateway"),
        title="Create and attach the internet gateway",
        why="Keeps each control-plane node's WireGuard port reachable, which a NAT gateway would not.",
        duration=AWS_CALL_DURATION,
        needs=[vpc],
        reads=(vpc,),
        natural_key="tag meshlab:part=gateway; one per VPC",
    )
    builder.add(
        "aws/routes",
        network.RouteTableOperation(part="routes", subnet_steps=subnets),
        title="Create the route table with the default route",
        why="A dedicated route table keeps changes to the VPC's main route table from affecting the subnets.",
        duration=AWS_CALL_DURATION,
        needs=[gateway, *subnets],
        reads=(gateway, *subnets),
        natural_key="client token; tag meshlab:part=routes",
    )
    return vpc


def _add_subnet_step(builder: PlanBuilder, zone: Zone, vpc: str) -> str:
    machines = [machine for machine in builder.cloud_machines if machine.zone == zone.name]
    subnet = network.SubnetOperation(
        part=f"subnet-{zone.name}",
        zone=zone.name,
        cidr=zone.subnet,
        assigns_public_ips=any(machine.public_address and not machine.elastic_ip for machine in machines),
    )
    return builder.add(
        f"aws/subnet-{zone.name}",
        subnet,
        title=f"Create the subnet {zone.subnet} in {zone.name}",
        why="With one subnet and one etcd voter per zone, a zone outage costs only one vote.",
        duration=AWS_CALL_DURATION,
        needs=[vpc],
        natural_key=f"tag meshlab:part=subnet-{zone.name}; VPC and {zone.subnet}",
    )


def _add_security_group_step(builder: PlanBuilder, vpc: str) -> None:
    group = SecurityGroupOperation(
        part="control-plane",
        description=f"control plane of {builder.topology.name}",
        ingress=build_ingress_rules(builder),
        egress=build_egress_rules(builder),
    )
    builder.add(
        SECURITY_GROUP_STEP_ID,
        group,
        title="Create the security group",
        why="Opens UDP 51820 for KubeSpan (the vendor's guide mistakenly has TCP)."
        " Ports 6443 and 50000 are open only to cluster nodes and operator CIDRs.",
        duration=AWS_CALL_DURATION,
        needs=[vpc],
        natural_key="VPC and name; tag meshlab:part=control-plane",
        caution=_DEFAULT_RULES_CAUTION if uses_default_rules(builder) else "",
    )


def _add_template_step(builder: PlanBuilder) -> LaunchTemplate:
    """Add the launch template, after the keys and the role that it names. It follows the first EC2 machine."""
    first_machine = builder.cloud_machines[0]
    key = add_disk_key_step(builder, PREFLIGHT_STEP_ID)
    auto_unseal_steps = add_auto_unseal_steps(builder, PREFLIGHT_STEP_ID)
    template = LaunchTemplate(
        part="template",
        instance_type=first_machine.instance_type,
        volume=build_root_volume(first_machine),
        hop_limit=1,
        profile=None,
    )
    if auto_unseal_steps:
        template.profile = get_unseal_resource_name(builder)
        # To use the instance role, Vault pods must reach the metadata service, which takes one more hop.
        template.hop_limit = 2
    if scaling.list_grouped_machines(builder.topology):
        # Creating a group checks ec2:RunInstances on the bare template, which the IAM policy allows only if tagged.
        template.tags = {CLUSTER_TAG: builder.topology.name}
    builder.add(
        TEMPLATE_STEP_ID,
        template,
        title="Create the launch template",
        why="Sets a pinned AMI, an encrypted gp3 volume, termination protection and IMDSv2 (unreachable"
        " from pods unless Vault uses KMS auto-unseal).",
        duration=AWS_CALL_DURATION,
        needs=[SECURITY_GROUP_STEP_ID, PREFLIGHT_STEP_ID, key, *auto_unseal_steps],
        reads=(PREFLIGHT_STEP_ID, SECURITY_GROUP_STEP_ID, key),
        natural_key="client token; template name",
    )
    return template


def _add_instance_step(
    builder: PlanBuilder, machine: Machine, template: LaunchTemplate, *, is_grouped: bool
) -> str:
    instance = Ec2Instance.for_machine(machine, template, joins_omni=builder.mode == "omni")
    prerequisites = [TEMPLATE_STEP_ID, DISK_KEY_STEP_ID]
    if not _get_aws_site(builder).vpc_id:
        prerequisites.append("aws/routes")
    prerequisites.append(instance.subnet_step)
    if instance.joins_omni:
        prerequisites.append("omni/join-token")
    return builder.add(
        f"aws/{machine.name}",
        instance,
        title=f"Launch {machine.name} in {machine.zone}",
        why=_GROUPED_INSTANCE_REASON if is_grouped else _STANDALONE_INSTANCE_REASON,
        duration=AWS_CALL_DURATION,
        needs=prerequisites,
        natural_key=f"client token; tag meshlab:part={machine.name}",
        effects=(Effect(machine.name, after=State.BOOTING),),
    )


def _add_machine_steps(builder: PlanBuilder) -> None:
    machines = builder.cloud_machines
    template = _add_template_step(builder)
    grouped_machines = scaling.list_grouped_machines(builder.topology)
    launch_steps = [
        _add_instance_step(builder, machine, template, is_grouped=machine.name in grouped_machines)
        for machine in machines
    ]
    running_step = builder.add(
        "aws/running",
        InstancesRunning(instance_steps=launch_steps),
        title="Wait for the EC2 instances to start",
        why="An accepted EC2 launch can still fail (capacity, KMS key); this step reports the reason from AWS.",
        duration=INSTANCE_START_DURATION,
        needs=launch_steps,
        reads=tuple(launch_steps),
    )
    for machine in machines:
        if machine.elastic_ip:
            add_elastic_ip_step(builder, machine, running_step, f"aws/{machine.name}")


def _validate_machines(machines: tuple[Machine, ...]) -> None:
    without_type = [machine.name for machine in machines if not machine.instance_type]
    if without_type:
        raise CannotPlan(
            f"{', '.join(without_type)}: set `instance-type` in the spec; each EC2 machine needs one"
        )
    without_zone = [machine.name for machine in machines if not machine.zone]
    if without_zone:
        raise CannotPlan(
            f"{', '.join(without_zone)}: set `zone` in the spec; each EC2 machine needs an availability zone"
        )


def _build_creation_steps(builder: PlanBuilder) -> dict[str, Step]:
    """Return the creation steps by id, including Elastic IPs and a DNS zone that an earlier spec may have had.

    An existing VPC and its subnets are left out, so that no removal step is derived for them.
    """
    creation_builder = PlanBuilder(builder.topology, builder.target, mode=builder.mode)
    add_aws_steps(creation_builder)
    for machine in creation_builder.cloud_machines:
        add_elastic_ip_step(creation_builder, machine)
    if creation_builder.cloud_machines:
        add_endpoint_step(creation_builder, get_managed_dns_name(creation_builder), "aws/vpc")
    return {
        step.id: step
        for step in creation_builder.steps
        if not isinstance(step.read_operation(), ExistingResource)
    }


def add_aws_removal_steps(builder: PlanBuilder) -> None:
    """Add the steps that delete all AWS resources, in dependency order."""
    creation_steps = _build_creation_steps(builder)
    # Stored Vault snapshots (`copies`) cannot be restored without the seal key, so it is not deleted.
    if builder.vault_snapshots:
        creation_steps.pop("aws/vault-key", None)
    earlier_steps = [step.id for step in builder.steps]
    subnets = [step.id for step in creation_steps.values() if step.runs(network.SubnetOperation)]
    groups = scaling.add_group_removals(builder, *earlier_steps)
    last_steps = []
    for machine in builder.cloud_machines:
        prerequisites = [groups.pop(machine.name)] if machine.name in groups else earlier_steps
        last_steps.append(
            _add_removal_step(
                builder, creation_steps[f"aws/{machine.name}"], TERMINATE_DURATION, *prerequisites
            )
        )
    last_steps += groups.values()
    for group in (
        [
            *(f"aws/address-{machine.name}" for machine in builder.cloud_machines),
            ENDPOINT_STEP_ID,
            TEMPLATE_STEP_ID,
        ],
        ["aws/vault-role"],
        ["aws/vault-key", DISK_KEY_STEP_ID],
        [SECURITY_GROUP_STEP_ID],
        ["aws/routes"],
        ["aws/gateway"],
        subnets,
        ["aws/vpc"],
    ):
        last_steps = [
            _add_removal_step(builder, creation_steps[step_id], AWS_CALL_DURATION, *last_steps)
            for step_id in group
            if step_id in creation_steps
        ] or last_steps


def add_instance_removal_steps(builder: PlanBuilder, machine: Machine, *prerequisites: str) -> str:
    """Add the steps that terminate an instance and release its Elastic IP. Return the last step's id."""
    creation_steps = _build_creation_steps(builder)
    group = scaling.add_group_removals(builder, *prerequisites, only_machine=machine.name).values()
    termination_step = _add_removal_step(
        builder, creation_steps[f"aws/{machine.name}"], TERMINATE_DURATION, *prerequisites, *group
    )
    return (
        _add_removal_step(
            builder, creation_steps[f"aws/address-{machine.name}"], AWS_CALL_DURATION, termination_step
        )
        if machine.elastic_ip or f"aws/address-{machine.name}" in builder.completed_steps
        else termination_step
    )


def add_leftover_check(builder: PlanBuilder, remains: Sequence[str] = ()) -> None:
    """Add the check that nothing is left on AWS. `remains` is what an AWS-only destroy leaves elsewhere."""
    if not builder.cloud_machines:
        return
    check = leftovers.CheckNoLeftovers(remains=tuple(remains))
    caution = ""
    if builder.vault_snapshots and (key_step := _build_creation_steps(builder).get("aws/vault-key")):
        check.kept_key_alias = keys.SealKey.from_step(key_step).alias
        caution = (
            f"KMS key {check.kept_key_alias} is kept and still billed because Vault snapshots need it"
            f" ({', '.join(builder.vault_snapshots)}). To delete it, remove them from the cluster's `copies` folder"
            " and destroy again"
        )
    builder.add(
        "verify/nothing-left",
        check,
        title="Verify that no AWS resources remain",
        why="Searches AWS for leftover tagged resources, those in meshlab's journal and those created by Kubernetes.",
        duration=AWS_CALL_DURATION,
        needs=builder.leaf_steps,
        intent="check",
        caution=caution,
    )


_REMOVAL_VERBS = {
    "Create and attach": "Delete",
    "Create": "Delete",
    "Launch": "Terminate",
    "Allocate": "Release",
}
_DATA_ENCRYPTED_BY_KEY = {
    DISK_KEY_STEP_ID: "Snapshots of control-plane disks",
    "aws/vault-key": "Vault snapshots",
}
_CREATION_VERB_PATTERN = re.compile("|".join(_REMOVAL_VERBS))


def _add_removal_step(builder: PlanBuilder, step: Step, duration: StepDuration, *prerequisites: str) -> str:
    effects = tuple(Effect(effect.component, after=State.DOWN) for effect in step.effects)
    reason = "Permanently removes this AWS resource, after those that depend on it."
    if step.runs(Ec2Instance):
        reason = "Destroys the instance and all data on its disks, including any etcd and Vault data."
    caution = ""
    if step.id in _DATA_ENCRYPTED_BY_KEY:
        caution = (
            f"{_DATA_ENCRYPTED_BY_KEY[step.id]} become unreadable in {KEY_DELETION_DAYS} days,"
            " unless you run `aws kms cancel-key-deletion`"
        )
    return builder.add(
        step_ids.REMOVAL.format(step.id),
        step.read_operation(),
        title=_CREATION_VERB_PATTERN.sub(lambda match: _REMOVAL_VERBS[match[0]], step.title, count=1),
        why=reason,
        duration=duration,
        needs=prerequisites,
        intent="remove",
        natural_key=step.natural_key,
        effects=effects,
        caution=caution,
    )
