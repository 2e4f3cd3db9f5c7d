"""Verification checks for the cluster's security group and EC2 instances.

Each `VerificationResult` has a claim, what was measured, and whether the claim holds. A check's docstring is shown as
its claim if the check cannot run.
"""

from collections.abc import Iterator

from meshlab.live.aws.scaling import GROUP_TAG, find_groups_by_tag
from meshlab.live.aws.sweep import find_by_tag
from meshlab.provision.systems.aws.calls import CLUSTER_TAG, translate_aws_errors
from meshlab.provision.systems.aws.firewall import PRIVATE_API_PORTS, PeerRule, flatten_rules
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import VerificationResult, VerificationSubject

_ANYWHERE = {"0.0.0.0/0", "::/0"}


def check_public_ports(
    context: OperationContext, subject: VerificationSubject
) -> Iterator[VerificationResult]:
    """Ports 6443 and 50000 are closed to the internet, and UDP 51820 is open."""
    # The expectation is the list of EC2 machines. Without any, there is nothing to check.
    if not subject.expectations["aws"]:
        return
    with translate_aws_errors("reading the security group"):
        groups = find_by_tag(context.connections.aws, "security-group", {CLUSTER_TAG: context.cluster})
    rules = {rule for group in groups for rule in flatten_rules(group.ingress)}
    public_rules = [rule for rule in rules if rule.peer in _ANYWHERE]
    exposed_ports = [
        port for port in PRIVATE_API_PORTS if any(_opens_tcp_port(rule, port) for rule in public_rules)
    ]
    open_ranges = sorted({(rule.protocol, rule.first_port, rule.last_port) for rule in public_rules})
    open_ports = ", ".join(f"{protocol} {first_port}" for protocol, first_port, _ in open_ranges)
    yield VerificationResult(
        "the Kubernetes API (6443) and Talos API (50000) are closed to the internet",
        f"open to the internet: {open_ports or 'nothing'}",
        bool(groups) and not exposed_ports,
    )
    kubespan_rules = [
        rule for rule in rules if rule.protocol == "udp" and rule.first_port <= 51820 <= rule.last_port
    ]
    yield VerificationResult(
        "UDP 51820 is open for KubeSpan", f"allowed by {len(kubespan_rules)} UDP rules", bool(kubespan_rules)
    )


def _opens_tcp_port(rule: PeerRule, port: int) -> bool:
    """An all-traffic rule, whose protocol is -1, has no port range."""
    return rule.protocol == "-1" or (rule.protocol == "tcp" and rule.first_port <= port <= rule.last_port)


def check_instances(context: OperationContext, subject: VerificationSubject) -> Iterator[VerificationResult]:
    """Machines on AWS are in their specified zones and in no active Auto Scaling group, with encrypted disks."""
    if not subject.expectations["aws"]:
        return
    aws = context.connections.aws
    tags = {CLUSTER_TAG: context.cluster}
    with translate_aws_errors("reading the instances"):
        ec2_instances = find_by_tag(aws, "instance", tags)
        volumes = find_by_tag(aws, "volume", tags)
        grouped = [instance.tags[GROUP_TAG] for instance in ec2_instances if GROUP_TAG in instance.tags]
        # meshlab's own groups, which are named after the cluster, are harmless while they are suspended.
        if any(name.startswith(f"{context.cluster}/") for name in grouped):
            suspended = {
                group.id
                for group in find_groups_by_tag(aws, CLUSTER_TAG, context.cluster)
                if not group.active_processes
            }
            grouped = [name for name in grouped if name not in suspended]
    zones = sorted(instance.zone for instance in ec2_instances)
    expected_zones = subject.get_locations(subject.expectations["aws"])
    spread = (
        "in a separate zone" if len(set(expected_zones)) == len(expected_zones) else "in its specified zone"
    )
    yield VerificationResult(
        f"no etcd voter is in an active Auto Scaling group, and each is {spread}",
        f"{len(ec2_instances)} instances in {len(set(zones))} zones, {len(grouped)} in an active Auto Scaling group",
        zones == expected_zones and not grouped,
    )
    unencrypted = [volume["VolumeId"] for volume in volumes if not volume.get("Encrypted")]
    yield VerificationResult(
        "all control-plane disks are encrypted",
        f"{len(volumes)} volumes, {len(unencrypted)} unencrypted",
        len(volumes) >= len(subject.expectations["aws"]) and not unencrypted,
    )


CHECKS = (
    check_public_ports,
    check_instances,
)
