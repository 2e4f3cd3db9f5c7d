"""What is proven of AWS on the running cluster, claim by claim."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.provision.systems.aws.calls import TAG, aws_errors
from meshlab.provision.systems.aws.network import single_rules
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Claim, Subject

_ANYWHERE = {"0.0.0.0/0", "::/0"}


def not_public(context: Context, subject: Subject) -> Iterator[Claim]:
    """Ports 6443 and 50000 are closed to the internet, and UDP 51820 is open."""
    from meshlab.live.aws.sweep import find_by_tag

    if not subject.parts["aws"]:
        return
    with aws_errors("reading the security group"):
        groups = find_by_tag(context.connections.aws, "security-group", {TAG: context.cluster})
    rules = {rule for group in groups for rule in single_rules(group.ingress)}
    public = {(p, first, last) for p, first, last, peer in rules if peer in _ANYWHERE}
    wide = [
        port for port in (6443, 50000) if any(p in ("tcp", "-1") and a <= port <= b for p, a, b in public)
    ]
    yield Claim(
        "the Kubernetes API (6443) and Talos API (50000) are closed to the internet",
        f"open to the internet: {', '.join((f'{p} {a}' for p, a, _ in sorted(public))) or 'nothing'}",
        bool(groups) and not wide,
    )
    mesh = [r for r in rules if r[0] == "udp" and r[1] <= 51820 <= r[2]]
    yield Claim("UDP 51820 is open for KubeSpan", f"allowed by {len(mesh)} UDP rules", bool(mesh))


def instances(context: Context, subject: Subject) -> Iterator[Claim]:
    """Machines on AWS are in their specified zones and in no active Auto Scaling group, with encrypted disks."""
    from meshlab.live.aws.scaling import GROUP_TAG, groups_tagged
    from meshlab.live.aws.sweep import find_by_tag

    if not subject.parts["aws"]:
        return
    aws = context.connections.aws
    tags = {TAG: context.cluster}
    with aws_errors("reading the instances"):
        found = find_by_tag(aws, "instance", tags)
        volumes = find_by_tag(aws, "volume", tags)
        grouped = [i.tags[GROUP_TAG] for i in found if GROUP_TAG in i.tags]
        if any(name.startswith(f"{context.cluster}/") for name in grouped):
            suspended = {group.id for group in groups_tagged(aws, TAG, context.cluster) if not group.active}
            grouped = [name for name in grouped if name not in suspended]
    zones = sorted(i.zone for i in found)
    wanted = subject.places(subject.parts["aws"])
    spread = "in a separate zone" if len(set(wanted)) == len(wanted) else "in its specified zone"
    yield Claim(
        f"no etcd voter is in an active Auto Scaling group, and each is {spread}",
        f"{len(found)} instances in {len(set(zones))} zones, {len(grouped)} in an active Auto Scaling group",
        zones == wanted and not grouped,
    )
    clear = [v["VolumeId"] for v in volumes if not v.get("Encrypted")]
    yield Claim(
        "all control-plane disks are encrypted",
        f"{len(volumes)} volumes, {len(clear)} unencrypted",
        len(volumes) >= len(subject.parts["aws"]) and not clear,
    )


CLAIMS = (
    not_public,
    instances,
)
