"""An Auto Scaling group replaces machines by EC2's idea of health, and knows nothing of a quorum."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.components import MachineGroup
from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, names
from meshlab.review.voting import etcd_groups

SOURCES = (
    "https://github.com/quentin-m/etcd-cloud-operator/issues/45",
    "https://docs.aws.amazon.com/autoscaling/ec2/userguide/ec2-auto-scaling-benefits.html",
)


def look(topology: Topology) -> Iterator[Finding]:
    for group in topology.of(MachineGroup):
        voters = [v for raft in etcd_groups(topology) for v in raft.voters if v in group.machines]
        if group.technology != "autoscaling-group" or not voters:
            continue
        if group.provision:
            yield Finding(
                "asg-around-etcd",
                "warning",
                (group.name, *voters),
                f"the suspended Auto Scaling groups of {group.name} do not replace or recover {names(voters)}",
                "With scaling and health checks suspended, a group cannot terminate a voter, but it repairs nothing "
                "either, and EC2's simplified automatic recovery does not apply to members of a group. Availability "
                "estimates use only each machine's `repair` time.",
                f"groups {group.name}: provision true; raft-groups etcd: voters {names(voters)}",
                "Alert on failed status checks, and set `repair` to the time it takes an operator to restart the "
                "instance or replace it with `meshlab apply`.",
            )
            continue
        yield Finding(
            "asg-around-etcd",
            "error",
            (group.name, *voters),
            f"the Auto Scaling group {group.name} can terminate the etcd voters {names(voters)} at any time",
            "An ASG terminates before it replaces, and volumes and addresses are not carried over. AZRebalance can "
            "terminate healthy voters, scale-in protection does not stop health-check replacement, and instance "
            "refresh ignores etcd health. Dead members stay registered, so two replacements in a row lose quorum.",
            f"groups {group.name}: technology autoscaling-group; raft-groups etcd: voters {names(voters)}",
            "Use three standalone instances from a launch template, with termination protection and fixed private "
            "addresses. If you need ASGs, use one per voter and suspend AZRebalance, ReplaceUnhealthy and Terminate; "
            "`provision: true` on the group makes meshlab create them that way.",
        )
