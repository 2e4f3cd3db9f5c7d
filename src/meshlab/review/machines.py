"""Review rules for machine sizing, health and operating-system settings."""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.units import humanize_bytes, humanize_duration
from meshlab.model.components import Machine
from meshlab.model.hardware.instances import InstanceType, get_instance_size, instance_type
from meshlab.model.profiles import CHAINS
from meshlab.model.topology import Topology
from meshlab.review.edits import set_fields, set_settings
from meshlab.review.endpoint_host import find_machine_by_host
from meshlab.review.interface import (
    Finding,
    is_specified,
    join_names,
    report,
    report_error,
    report_warning,
    review_rule,
)

GIB = 2.0**30
TALOS_REQUIREMENTS = {
    "control-plane": {"minimum": (2 * GIB, 2), "recommended": (4 * GIB, 4)},
    "worker": {"minimum": (1 * GIB, 1), "recommended": (2 * GIB, 2)},
}
"""Memory in bytes and CPU cores by role, from the Talos system requirements."""
MEMORY_TOLERANCE = 0.93
"""The ratio of GB to GiB: a spec that gives 2GB of memory means 2 GiB."""
MAX_PLAUSIBLE_REPAIR_S = 2 * 31_557_600.0  # Two years
MAX_PLAUSIBLE_UNAVAILABILITY = 0.5


@review_rule(
    "below-talos-minimum",
    sources=["https://docs.siderolabs.com/talos/v1.13/getting-started/system-requirements"],
)
def check_below_talos_minimum(topology: Topology) -> Iterator[Finding]:
    """Flag machines with less memory or CPU than Talos requires or recommends."""
    undersized_machines: dict[tuple[str, str, str], list[str]] = defaultdict(list)
    for machine in topology.machines:
        for level in ("minimum", "recommended"):
            shortfall = _describe_shortfall(machine, level)
            if shortfall:
                undersized_machines[machine.role, level, shortfall].append(machine.name)
                break
    for (role, level, shortfall), machines in undersized_machines.items():
        role_label = "control-plane node" if role == "control-plane" else "worker"
        level_label = "minimum" if level == "minimum" else "recommendation"
        yield report(
            "error" if level == "minimum" else "warning",
            tuple(machines),
            f"{join_names(machines)}: only {shortfall}; "
            f"the Talos {level_label} for a {role_label} is {_format_resources(*TALOS_REQUIREMENTS[role][level])}",
            "etcd, the API server, controllers and the kubelet share memory. All control-plane nodes carry the same "
            "load, so OOM kills hit them at about the same time."
            if role == "control-plane"
            else "Talos, the kubelet and CNI pods use part of each node before any workload starts.",
            f"machines {join_names(machines)}: memory, cores",
            fix=f"Provide at least {_format_resources(*TALOS_REQUIREMENTS[role]['recommended'])}, "
            "plus capacity for your pods.",
        )


def _describe_shortfall(machine: Machine, level: str) -> str:
    """Describe the resources that are below a requirement level; "" if they are sufficient or unknown."""
    required_memory, required_cores = TALOS_REQUIREMENTS[machine.role][level]
    instance_size = (
        get_instance_size(machine.instance_type) if is_specified(machine, "instance-type") else None
    )
    actual_cores, actual_memory = instance_size or (0, 0.0)
    if machine.memory and is_specified(machine, "memory"):
        actual_memory = machine.memory
    if machine.cores and is_specified(machine, "cores"):
        actual_cores = machine.cores
    return _format_resources(
        actual_memory if actual_memory < MEMORY_TOLERANCE * required_memory else 0,
        actual_cores if actual_cores < required_cores else 0,
    )


def _format_resources(memory_bytes: float, cores: int) -> str:
    """Format memory and cores, omitting zero values."""
    parts = [
        humanize_bytes(memory_bytes) if memory_bytes else "",
        f"{cores} core{'s' * (cores > 1)}" if cores else "",
    ]
    return " and ".join(filter(None, parts))


@review_rule(
    "instance-smaller-than-stated",
    sources=["https://docs.aws.amazon.com/ec2/latest/instancetypes/ec2-instance-type-specifications.html"],
)
def check_instance_size(topology: Topology) -> Iterator[Finding]:
    """Flag machines that state more CPU or memory than their instance type has."""
    machines_by_type: dict[InstanceType, list[str]] = defaultdict(list)
    for machine in topology.machines:
        instance = instance_type(machine.instance_type)
        if instance and is_specified(machine, "instance-type"):
            lacks_cores = is_specified(machine, "cores") and instance.cores < machine.cores
            lacks_memory = (
                is_specified(machine, "memory") and instance.memory < MEMORY_TOLERANCE * machine.memory
            )
            if lacks_cores or lacks_memory:
                machines_by_type[instance].append(machine.name)
    for instance, names in machines_by_type.items():
        size = _format_resources(instance.memory, instance.cores)
        yield report_warning(
            tuple(names),
            f"{join_truncated(names, 5)}: {instance.name} has {size}, less than the spec states",
            "Capacity is computed from `cores` and `memory`, so pods that seem to fit can stay Pending.",
            f"machines {join_truncated(names, 5)}: instance-type, cores, memory",
            f"Set `memory` and `cores` to {size}, or choose a larger instance type.",
            edit=set_fields(*names, cores=instance.cores, memory=instance.memory),
        )


@review_rule("hardly-ever-up", sources=["https://sre.google/sre-book/availability-table/"])
def check_low_uptime(topology: Topology) -> Iterator[Finding]:
    """Flag reliability figures that imply a component is down most of the time, or for years per failure."""
    for component in topology:
        if component.reliability is None:
            continue
        unavailability = component.reliability.unavailability
        repair_s = component.reliability.repair.mean
        if unavailability <= MAX_PLAUSIBLE_UNAVAILABILITY and repair_s <= MAX_PLAUSIBLE_REPAIR_S:
            continue
        yield report_warning(
            (component.name,),
            f"the spec implies that {component.name} is down {unavailability:.0%} of the time, "
            f"{humanize_duration(repair_s)} per failure",
            "A wrong unit in `fails` or `repair` invalidates availability figures, forecasts and advice.",
            f"{component.name}: fails {component.reliability.rate * 31_557_600:.3g}/y, "
            f"repair {humanize_duration(repair_s)}",
            "Check the units of `fails` (failure rate) and `repair` (time to recover) in the spec.",
        )


@review_rule(
    "machine-overcommitted",
    sources=["https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"],
)
def check_machine_overcommitted(topology: Topology) -> Iterator[Finding]:
    """Flag machines whose pods request more than the allocatable resources."""
    from meshlab.model.scheduling import allocatable, place
    from meshlab.model.scheduling.redundancy import first_few

    placement = place(topology)
    for machine in topology.machines:
        workloads = list(placement.pods_on(machine.name))
        # Clearing `gaps` makes assumed sizes count as limits. The finding is then downgraded to info.
        limits = placement.allocatable(machine.name) | allocatable(replace(machine, gaps=()))
        for resource, requested in placement.requested(machine.name).items():
            limit = limits[resource]
            if not workloads or requested <= limit + 1e-6:
                continue
            amounts = [
                humanize_bytes(n) if resource in ("memory", "ephemeral-storage") else f"{n:g}"
                for n in (requested, limit)
            ]
            yield report_error(
                (machine.name, *workloads),
                f"requests on {machine.name} ({first_few(workloads)}) total {amounts[0]} {resource}, "
                f"with {amounts[1]} allocatable",
                "A pod that does not fit stays Pending.",
                f"machines {machine.name}: {resource}; workloads: {resource}, replicas",
                "Use a larger machine, or move a workload to another node.",
            ).downgrade_if_assumed(
                (machine, "disks" if resource == "ephemeral-storage" else resource),
                *((topology[name], resource) for name in workloads),
            )


@review_rule("solana-sysctls", sources=["https://docs.anza.xyz/operations/setup-a-validator"])
def check_solana_sysctls(topology: Topology) -> Iterator[Finding]:
    """Flag sysctl limits that are too low for the Solana validator to start, as the Linux defaults are."""
    for workload in (w for w in topology.workloads if w.role in CHAINS):
        chain = CHAINS[workload.role]
        for name in (name for name in workload.machines if name in topology):
            machine = topology.machine(name)
            sysctls = dict(line.replace(" ", "").partition("=")[::2] for line in machine.sysctls)
            required_sysctls = [
                f"{key}={minimum}"
                for key, minimum in chain.deployment.required_sysctls.items()
                if not sysctls.get(key, "0").isdecimal() or int(sysctls.get(key, "0")) < minimum
            ]
            if not machine.sysctls or not required_sysctls or not is_specified(machine, "sysctls"):
                continue
            raised_keys = {line.partition("=")[0] for line in required_sysctls}
            other_sysctls = [line for line in machine.sysctls if line.partition("=")[0] not in raised_keys]
            yield report_error(
                (workload.name, name),
                f"{workload.name} will not start on {name}: sysctl limits are too low",
                f"The {chain.title} validator exits at startup if the kernel limits on network buffers or "
                "memory-mapped files are too low.",
                f"machines {name}: sysctls {', '.join(machine.sysctls)}",
                f"Set machine.sysctls: {', '.join(required_sysctls)}.",
                edit=set_fields(machine, sysctls=(*other_sysctls, *required_sysctls)),
            )


@review_rule(
    "time-server-alone",
    sources=[
        "https://docs.siderolabs.com/talos/v1.13/configure-your-talos-cluster/system-configuration/time-sync",
        "https://www.rfc-editor.org/rfc/rfc8633#section-3.2",
    ],
)
def check_single_time_server(topology: Topology) -> Iterator[Finding]:
    """Flag fewer than two external time servers. The kubelet and etcd wait for time sync."""
    servers = topology.networks.time_servers
    internal_servers = [
        machine.name for server in servers if (machine := find_machine_by_host(topology, server))
    ]
    external_count = len(servers) - len(internal_servers)
    if not servers or external_count > 1:
        return
    if external_count:
        external = next(server for server in servers if not find_machine_by_host(topology, server))
        message = f"all machines depend on one time server, {external}"
        effect = "no node recovers until that server does"
    else:
        message = f"the only time servers are the cluster's own machines, {join_names(internal_servers)}"
        effect = "the machines wait for each other indefinitely"
    affected = internal_servers or [machine.name for machine in topology.machines]
    yield report(
        "warning" if external_count else "error",
        tuple(affected),
        message,
        f"Talos starts the kubelet and etcd only after time sync. After a power failure, {effect}. "
        "A wrong clock also goes undetected: certificates are rejected and tokens expire early.",
        f"networks: time-servers {join_names(servers)}",
        fix="Use four time servers outside the cluster, or omit `time-servers` to use time.cloudflare.com.",
        # An external server may be the only one that the machines can reach.
        edit=None if external_count else set_settings("networks", time_servers=()),
    )


@review_rule("host-overcommitted", sources=["https://pve.proxmox.com/wiki/Dynamic_Memory_Management"])
def check_host_overcommitted(topology: Topology) -> Iterator[Finding]:
    """Flag hypervisors that have less memory than their guests in total."""
    for host in topology.hosts:
        guests = topology.machines_in(host.name)
        total = sum(machine.memory for machine in guests)
        if 0 < host.memory < total:
            yield report_warning(
                (host.name, *(machine.name for machine in guests)),
                f"the machines on {host.name} have {humanize_bytes(total)} of memory, "
                f"but the host has {humanize_bytes(host.memory)}",
                "kube-scheduler counts on all of a node's memory. When pods use it, the host swaps or kills a machine.",
                f"hosts {host.name}: memory; machines: memory",
                "Reduce the machines' memory, or move one to another host.",
            ).downgrade_if_assumed((host, "memory"), *((machine, "memory") for machine in guests))


@review_rule("node-not-ready", sources=["https://kubernetes.io/docs/reference/node/node-status/"])
def check_node_not_ready(topology: Topology) -> Iterator[Finding]:
    """Report NotReady nodes, which have already used up some of the design's redundancy."""
    not_ready = topology.not_ready
    if not not_ready:
        return
    statements = [f"{join_truncated(not_ready, 5)} {'is' if len(not_ready) == 1 else 'are'} NotReady"]
    for group in topology.raft_groups:
        ready_voters = sum(voter not in not_ready for voter in group.voters)
        if ready_voters < len(group.voters):
            statements.append(
                f"{group.name} has {ready_voters} of {len(group.voters)} voters on Ready nodes and needs {group.quorum}"
            )
    yield report_warning(
        not_ready,
        "; ".join(statements),
        "N+1 results and simulations count a NotReady node as failed, including its votes.",
        f"`not-ready` of {join_truncated(not_ready, 5)}",
        "Repair or remove each NotReady node. Then import the cluster again, or delete `not-ready` from the spec.",
    )


@review_rule(
    "ec2-outside-aws",
    sources=["https://docs.aws.amazon.com/AWSEC2/latest/UserGuide/using-regions-availability-zones.html"],
)
def check_instance_in_data_centre(topology: Topology) -> Iterator[Finding]:
    """Flag machines in a data centre that are described as EC2 instances."""
    for site in (site for site in topology.sites if not site.is_cloud):
        if names := [
            machine.name for machine in topology.machines_in(site.name) if _is_ec2_instance(machine)
        ]:
            yield report_warning(
                (site.name, *names),
                f"the data centre {site.name} has EC2 instance types or Elastic IPs: {join_names(names)}",
                "Their cost, repair time and reachability are those of AWS, which does not run them.",
                f"sites {site.name}: place datacentre; machines: instance-type, elastic-ip",
                "Describe the servers' own hardware and failure rates, or set the site's `place` to aws-region.",
            ).downgrade_if_assumed((site, "place"))


def _is_ec2_instance(machine: Machine) -> bool:
    instance = instance_type(machine.instance_type)
    return machine.elastic_ip or (instance is not None and instance.provider == "aws")
