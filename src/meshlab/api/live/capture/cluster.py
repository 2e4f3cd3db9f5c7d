"""Take a snapshot of a running cluster by reading AWS, Talos, Kubernetes, Vault and Omni in parallel.

All reads share one deadline. The snapshot's "coverage" records whether each read succeeded.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from functools import partial
from itertools import batched
from typing import Any

from meshlab.api.live.addresses import get_addresses, get_aws_regions
from meshlab.api.live.capture import kubernetes, talos, vault
from meshlab.api.live.capture.parallel import ParallelReads, Progress, describe_failed_read, format_error
from meshlab.importers.snapshot import Coverage, Health, Outcome, Record, Snapshot, system_record
from meshlab.importers.snapshot.kinds import KUBERNETES_KINDS, SYSTEM_KINDS, get_reporting_system
from meshlab.live.clients import SYSTEMS, Clients
from meshlab.live.target import Target
from meshlab.model import MeshlabError, Topology
from meshlab.provision.state.connections import Connections

_MAX_CALL_S = 30.0
_MAX_FILTER_VALUES = 200
"""EC2's limit for one request."""
_IDENTIFYING_TAGS = ("Name", "meshlab:cluster", "kubernetes.io/cluster/")


@contextmanager
def open_connections(target: Target, cluster: str, timeout_s: float) -> Iterator[Connections]:
    """Open read-only connections whose calls fit within a timeout."""
    if isinstance(timeout_s, bool) or not isinstance(timeout_s, (int, float)) or not 0 < timeout_s <= 3600:
        raise MeshlabError(f"timeout must be a number of seconds between 0 and 3600, got {timeout_s!r}")
    timeouts = replace(target.timeouts, call=min(timeout_s / 3, _MAX_CALL_S), read_lag=0.0, retries=1.0)
    with Connections.read_only(replace(target, timeouts=timeouts), cluster) as connections:
        yield connections


def take_snapshot(
    topology: Topology,
    connections: Connections,
    timeout_s: float,
    *,
    kinds: Collection[str] = KUBERNETES_KINDS,
    systems: Collection[str] = SYSTEMS,
    progress: Progress | None = None,
) -> Snapshot:
    """Read each of `systems` that has credentials. A failed read is recorded in the coverage, not raised.

    `topology` selects the machines, and `kinds` selects the Kubernetes objects.
    """
    available_systems, notes = _find_available_systems(topology, connections, systems)
    coverage = []
    for kind in (*kinds, *SYSTEM_KINDS):
        system = get_reporting_system(kind)
        if system not in available_systems:
            reason = _explain_unavailable(system, topology, connections.target)
            coverage.append(Coverage(kind, Outcome.ABSENT, source=SYSTEMS[system], detail=reason))
    if "kubernetes" in available_systems:
        try:
            # A login in a browser can take longer than the deadline, which therefore starts afterwards.
            connections.kubernetes.authenticate()
        except (MeshlabError, ModuleNotFoundError) as error:
            available_systems.remove("kubernetes")
            coverage += [describe_failed_read(kind, "", error) for kind in (*kinds, "ApiServer")]
    reads = ParallelReads(timeout_s)
    _start_reads(reads, topology, connections, available_systems, kinds)
    partial_snapshots = reads.finish(progress)
    records = [record for snapshot in partial_snapshots for record in snapshot if record.kind != "EtcdMember"]
    records += talos.merge_etcd_members(
        record for snapshot in partial_snapshots for record in snapshot.get_records("EtcdMember")
    )
    coverage[:0] = [read for snapshot in partial_snapshots for read in snapshot.reads]
    return Snapshot(records, coverage, topology.name, notes)


def find_used_systems(topology: Topology) -> set[str]:
    """Return the systems that know the state of some component."""
    is_used = {
        "aws": bool(get_aws_regions(topology)),
        "vault": any(group.engine != "etcd" for group in topology.raft_groups),
        "omni": topology.orchestrator is not None,
    }
    return {system for system in SYSTEMS if is_used.get(system, True)}


def _find_available_systems(
    topology: Topology, connections: Connections, requested_systems: Collection[str]
) -> tuple[set[str], list[str]]:
    """Return the systems to read, and notes on their credentials."""
    bound_systems = set((connections.target.clients or Clients()).systems).intersection(requested_systems)
    used_systems = find_used_systems(topology)
    notes = [
        f"{SYSTEMS[system]} is bound, but the spec does not use it."
        for system in sorted(bound_systems - used_systems)
    ]
    try:
        systems_with_credentials = (
            used_systems.intersection(connections.systems, requested_systems) - bound_systems
        )
    except (MeshlabError, ModuleNotFoundError) as error:
        systems_with_credentials = set()
        notes.append(f"The stored credentials cannot be read: {format_error('', error)}")
    if bound_systems and systems_with_credentials:
        names = ", ".join(name for system, name in SYSTEMS.items() if system in systems_with_credentials)
        notes.append(f"{names}: read with this cluster's credentials in {connections.target.directory}.")
    return bound_systems | systems_with_credentials, notes


def _explain_unavailable(system: str, topology: Topology, target: Target) -> str:
    if target.clients is not None:
        return f"{SYSTEMS[system]} was not read: there are no credentials for it (Python: pass {system}=)"
    if system not in find_used_systems(topology):
        return f"the spec does not use {SYSTEMS[system]}"
    return f"{SYSTEMS[system]}: no credentials for this cluster yet"


def _start_reads(
    reads: ParallelReads,
    topology: Topology,
    connections: Connections,
    systems: set[str],
    kinds: Collection[str],
) -> None:
    target = connections.target
    vault_client = (target.clients or Clients()).vault

    def read_vault_pods(pods: Snapshot) -> None:
        if "vault" in systems and vault_client is None:
            vault.start_pod_reads(reads, connections, pods)

    if "kubernetes" in systems:
        kubernetes.start_reads(reads, connections.kubernetes, kinds, read_vault_pods)
    if "talos" in systems:
        for machine in topology.machines:
            talos.MachineReader(reads, connections, machine).start()
    if "aws" in systems:
        for region in set(get_aws_regions(topology).values()):
            reads.start("EC2Instance", region, partial(read_instances, topology, target, region))
    if "vault" in systems and vault_client is not None:
        reads.start(
            "VaultServer", "", partial(vault.read_endpoint, reads, vault_client, target.timeouts.call)
        )
    if "omni" in systems:
        reads.start("OmniMachine", "", partial(read_omni_machines, topology, connections))


def read_instances(topology: Topology, target: Target, region: str) -> Iterator[Record]:
    """Read the instances of one region, or of the target's region if it is empty."""
    from meshlab.live.aws.session import AwsSession

    machines = [topology.machine(name) for name in get_aws_regions(topology)]
    cluster_addresses = sorted({address for machine in machines for address in get_addresses(machine)})
    with closing(AwsSession.for_target(replace(target, region=region or target.region), attempts=2)) as aws:
        for batch in batched(cluster_addresses, _MAX_FILTER_VALUES, strict=False):
            filters = [{"Name": "private-ip-address", "Values": list(batch)}]
            for reservation in aws.rows("ec2", "describe_instances", "Reservations", Filters=filters):
                yield from (
                    _build_instance_record(instance, region or target.region)
                    for instance in reservation["Instances"]
                )


def _build_instance_record(instance: dict[str, Any], region: str) -> Record:
    phase = instance["State"]["Name"]
    tags = {tag["Key"]: tag["Value"] for tag in instance.get("Tags", ())}
    return system_record(
        "EC2Instance",
        instance["InstanceId"],
        Health({"running": "up", "terminated": "finished"}.get(phase, "down"), phase),
        "AWS",
        phase=phase,
        region=region,
        zone=instance["Placement"]["AvailabilityZone"],
        address=instance.get("PrivateIpAddress", ""),
        vpc=instance.get("VpcId", ""),
        type=instance["InstanceType"],
        tags={key: value for key, value in tags.items() if key.startswith(_IDENTIFYING_TAGS)},
    )


def read_omni_machines(topology: Topology, connections: Connections) -> Iterator[Record]:
    """Read the machines that have this cluster's name or one of its addresses."""
    names = {address: machine.name for machine in topology.machines for address in get_addresses(machine)}
    with connections.omni() as client:
        machines = client.machines()
    for machine in machines:
        spec = machine.spec
        machine_addresses = [address.partition("/")[0] for address in spec.network.addresses]
        node = next((names[address] for address in machine_addresses if address in names), "")
        if spec.cluster == topology.name or node:
            health = Health("up", "connected") if spec.connected else Health("down", "disconnected from Omni")
            status = {"cluster": spec.cluster, "connected": spec.connected, "addresses": machine_addresses}
            yield system_record("OmniMachine", machine.id, health, "Omni", node=node, **status)
