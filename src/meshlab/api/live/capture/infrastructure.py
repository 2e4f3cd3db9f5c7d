"""Read the EC2 instances and Omni machines that have the addresses of a cluster."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from itertools import batched
from typing import Any

from meshlab.api.live.addresses import get_addresses, get_aws_regions
from meshlab.importers.snapshot import Health, Record, system_record
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.state.connections import Connections

_MAX_FILTER_VALUES = 200
"""EC2's limit for one request."""
_IDENTIFYING_TAGS = ("Name", "meshlab:cluster", "kubernetes.io/cluster/")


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
    cluster_addresses = {address for machine in topology.machines for address in get_addresses(machine)}
    with connections.omni() as client:
        machines = client.machines()
    for machine in machines:
        spec = machine.spec
        machine_addresses = [address.partition("/")[0] for address in spec.network.addresses]
        if spec.cluster == topology.name or cluster_addresses.intersection(machine_addresses):
            health = Health("up", "connected") if spec.connected else Health("down", "disconnected from Omni")
            status = {"cluster": spec.cluster, "connected": spec.connected, "addresses": machine_addresses}
            yield system_record("OmniMachine", machine.id, health, "Omni", **status)
