"""What is proven of the machines, etcd and the mesh on the running cluster, claim by claim."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Claim, Subject, versions_claim
from meshlab.provision.systems.talos.calls import LOOK_S, answers, etcd_members, peers_up, talos_errors

_STAGE_RUNNING = 4
"""``MachineStageRunning`` in Talos' runtime resources."""


def etcd_quorum(context: Context, subject: Subject) -> Iterator[Claim]:
    """etcd has a leader and the voters in the spec."""
    wanted = sorted(m["name"] for m in subject.masters)
    members = etcd_members(context, subject.masters[0]["address"], insist=True)
    voters = sorted(m.hostname for m in members if not m.is_learner)
    places = subject.places(wanted)
    spread = ", one per zone" if len(set(places)) == len(places) else " in their specified zones"
    yield Claim(
        f"etcd has {len(wanted)} voters{spread}",
        f"voters {', '.join(voters)} in {', '.join(dict.fromkeys(subject.places(voters)))}",
        voters == wanted,
    )
    leaders = set()
    for master in subject.masters:
        with (
            talos_errors("etcd status"),
            context.connections.talos(master["address"], timeout_s=LOOK_S) as client,
        ):
            leaders.add(int(client.etcd_status().leader))
    yield Claim(
        "all etcd members follow one leader",
        f"distinct leaders reported: {len(leaders)}",
        len(leaders) == 1 and 0 not in leaders,
    )


def talos_api(context: Context, subject: Subject) -> Iterator[Claim]:
    """The Talos API requires a client certificate, and every node runs the spec's Talos version."""
    asked = {m["name"]: answers(context, m["address"], maintenance=False) for m in subject.machines}
    known = [name for name, answer in asked.items() if answer]
    if context.connections.through_omni:  # from here nobody reaches the machines themselves
        yield Claim(
            "the Talos API is reachable through Omni",
            f"{len(known)} of {len(subject.machines)} nodes respond",
            len(known) == len(subject.machines),
        )
    else:
        yield _closed_to_others(context, subject, known)
    running = {name: answer.version for name, answer in asked.items()}
    yield versions_claim("machine", "Talos", str(subject.parts["talos"]["version"]), running)


def _closed_to_others(context: Context, subject: Subject, known: list[str]) -> Claim:
    open_to_all = [m["name"] for m in subject.machines if answers(context, m["address"], maintenance=True)]
    return Claim(
        "the Talos API requires the cluster's client certificate",
        f"{len(known)} of {len(subject.machines)} nodes respond with the certificate, {len(open_to_all)} without",
        not open_to_all and len(known) == len(subject.machines),
    )


def machines_ready(context: Context, subject: Subject) -> Iterator[Claim]:
    """Talos reports every node running and ready."""
    unready = [f"{m['name']}: {why}" for m in subject.machines if (why := _not_ready(context, m["address"]))]
    count = f"{len(subject.machines) - len(unready)} of {len(subject.machines)}"
    yield Claim("Talos reports every node running and ready", "; ".join([count, *unready]), not unready)


def _not_ready(context: Context, address: str) -> str:
    from meshlab.live.talos.resources import MACHINE_STATUS

    with talos_errors("machine status"), context.connections.talos(address, timeout_s=LOOK_S) as client:
        spec = client.get(MACHINE_STATUS, "machine").spec
    unmet = ", ".join(f"{one.name} ({one.reason})" for one in spec.status.unmet_conditions)
    if spec.stage != _STAGE_RUNNING:
        return unmet or "not in the running stage"
    return "" if spec.status.ready else unmet or "not ready"


def mesh(context: Context, subject: Subject) -> Iterator[Claim]:
    """The KubeSpan mesh is full."""
    wanted = len(subject.machines) - 1
    up = {m["name"]: peers_up(context, m["address"])[0] for m in subject.machines}
    yield Claim(
        f"the KubeSpan mesh is full: {wanted} peers up on each of {len(up)} machines",
        ", ".join(f"{name} {count}" for name, count in up.items()),
        all(count == wanted for count in up.values()),
    )


CLAIMS = (
    etcd_quorum,
    talos_api,
    machines_ready,
    mesh,
)
