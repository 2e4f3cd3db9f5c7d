"""The Talos, etcd and KubeSpan checks that `meshlab verify` runs against a live cluster."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Claim, Subject, versions_claim
from meshlab.provision.systems.talos.calls import LOOK_S, answers, etcd_members, peers_up, talos_errors

_STAGE_RUNNING = 4
"""``MachineStageRunning`` in Talos' runtime resources."""


def etcd_quorum(context: Context, subject: Subject) -> Iterator[Claim]:
    """etcd has a leader and the voters in the spec."""
    expected = sorted(machine["name"] for machine in subject.masters)
    members = etcd_members(context, subject.masters[0]["address"], insist=True)
    voters = sorted(member.hostname for member in members if not member.is_learner)
    zones = subject.places(expected)
    spread = ", one per zone" if len(set(zones)) == len(zones) else " in their specified zones"
    yield Claim(
        f"etcd has {len(expected)} voters{spread}",
        f"voters {', '.join(voters)} in {', '.join(dict.fromkeys(subject.places(voters)))}",
        voters == expected,
    )
    leaders = set()
    for node in subject.masters:
        with (
            talos_errors("etcd status"),
            context.connections.talos(node["address"], timeout_s=LOOK_S) as client,
        ):
            leaders.add(int(client.etcd_status().leader))
    yield Claim(
        "all etcd members follow one leader",
        f"distinct leaders reported: {len(leaders)}",
        len(leaders) == 1 and 0 not in leaders,
    )


def talos_api(context: Context, subject: Subject) -> Iterator[Claim]:
    """The Talos API requires a client certificate, and every node runs the spec's Talos version."""
    replies = {
        machine["name"]: answers(context, machine["address"], maintenance=False)
        for machine in subject.machines
    }
    responding = [name for name, reply in replies.items() if reply]
    if context.connections.through_omni:  # the machines are not directly reachable
        yield Claim(
            "the Talos API is reachable through Omni",
            f"{len(responding)} of {len(subject.machines)} nodes respond",
            len(responding) == len(subject.machines),
        )
    else:
        yield _closed_to_others(context, subject, responding)
    running = {name: reply.version for name, reply in replies.items()}
    yield versions_claim("machine", "Talos", str(subject.parts["talos"]["version"]), running)


def _closed_to_others(context: Context, subject: Subject, known: list[str]) -> Claim:
    open_to_all = [
        machine["name"]
        for machine in subject.machines
        if answers(context, machine["address"], maintenance=True)
    ]
    return Claim(
        "the Talos API requires the cluster's client certificate",
        f"{len(known)} of {len(subject.machines)} nodes respond with the certificate, {len(open_to_all)} without",
        not open_to_all and len(known) == len(subject.machines),
    )


def machines_ready(context: Context, subject: Subject) -> Iterator[Claim]:
    """Talos reports every node running and ready."""
    unready = [
        f"{machine['name']}: {reason}"
        for machine in subject.machines
        if (reason := _not_ready(context, machine["address"]))
    ]
    count = f"{len(subject.machines) - len(unready)} of {len(subject.machines)}"
    yield Claim("Talos reports every node running and ready", "; ".join([count, *unready]), not unready)


def _not_ready(context: Context, address: str) -> str:
    from meshlab.live.talos.resources import MACHINE_STATUS

    with talos_errors("machine status"), context.connections.talos(address, timeout_s=LOOK_S) as client:
        spec = client.get(MACHINE_STATUS, "machine").spec
    unmet = ", ".join(f"{condition.name} ({condition.reason})" for condition in spec.status.unmet_conditions)
    if spec.stage != _STAGE_RUNNING:
        return unmet or "not in the running stage"
    return "" if spec.status.ready else unmet or "not ready"


def mesh(context: Context, subject: Subject) -> Iterator[Claim]:
    """The KubeSpan mesh is full."""
    expected = len(subject.machines) - 1
    up = {machine["name"]: peers_up(context, machine["address"])[0] for machine in subject.machines}
    yield Claim(
        f"the KubeSpan mesh is full: {expected} peers up on each of {len(up)} machines",
        ", ".join(f"{name} {count}" for name, count in up.items()),
        all(count == expected for count in up.values()),
    )


CLAIMS = (
    etcd_quorum,
    talos_api,
    machines_ready,
    mesh,
)
