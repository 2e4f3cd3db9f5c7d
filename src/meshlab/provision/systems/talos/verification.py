"""The Talos, etcd and KubeSpan checks that `meshlab verify` runs against a live cluster."""

from collections.abc import Iterator

from meshlab.live.talos.resources import MACHINE_STATUS
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import VerificationResult, VerificationSubject, verify_versions
from meshlab.provision.systems.talos.calls import (
    list_etcd_members,
    probe_talos,
    query_version,
    read_kubespan_status,
)

_STAGE_RUNNING = 4
"""``MachineStageRunning`` in Talos' runtime resources."""


def check_etcd_quorum(
    context: OperationContext, subject: VerificationSubject
) -> Iterator[VerificationResult]:
    """etcd has a leader and the voters in the spec."""
    expected = sorted(machine["name"] for machine in subject.control_plane_nodes)
    members = list_etcd_members(context, subject.control_plane_nodes[0]["address"], require_response=True)
    voters = sorted(member.hostname for member in members if not member.is_learner)
    zones = subject.get_locations(expected)
    spread = ", one per zone" if len(set(zones)) == len(zones) else " in their specified zones"
    yield VerificationResult(
        f"etcd has {len(expected)} voters{spread}",
        f"voters {', '.join(voters)} in {', '.join(dict.fromkeys(subject.get_locations(voters)))}",
        voters == expected,
    )
    leaders = set()
    for node in subject.control_plane_nodes:
        with probe_talos(context, node["address"], "etcd status") as client:
            leaders.add(int(client.etcd_status().leader))
    yield VerificationResult(
        "all etcd members follow one leader",
        f"distinct leaders reported: {len(leaders)}",
        # A member that has no leader reports the ID 0.
        len(leaders) == 1 and 0 not in leaders,
    )


def check_talos_api(context: OperationContext, subject: VerificationSubject) -> Iterator[VerificationResult]:
    """The Talos API requires a client certificate, and every node runs the spec's Talos version."""
    replies = {
        machine["name"]: query_version(context, machine["address"], maintenance=False)
        for machine in subject.machines
    }
    responding = [name for name, reply in replies.items() if reply]
    if context.connections.through_omni:  # the machines are not directly reachable
        yield VerificationResult(
            "the Talos API is reachable through Omni",
            f"{len(responding)} of {len(subject.machines)} nodes respond",
            len(responding) == len(subject.machines),
        )
    else:
        yield _check_certificate_required(context, subject, responding)
    running = {name: reply.version for name, reply in replies.items()}
    yield verify_versions("machine", "Talos", str(subject.expectations["talos"]["version"]), running)


def _check_certificate_required(
    context: OperationContext, subject: VerificationSubject, responding: list[str]
) -> VerificationResult:
    open_to_all = [
        machine["name"]
        for machine in subject.machines
        if query_version(context, machine["address"], maintenance=True)
    ]
    return VerificationResult(
        "the Talos API requires the cluster's client certificate",
        f"{len(responding)} of {len(subject.machines)} nodes respond with the certificate, {len(open_to_all)} without",
        not open_to_all and len(responding) == len(subject.machines),
    )


def check_machines_ready(
    context: OperationContext, subject: VerificationSubject
) -> Iterator[VerificationResult]:
    """Talos reports every node running and ready."""
    unready = [
        f"{machine['name']}: {reason}"
        for machine in subject.machines
        if (reason := _read_unready_reason(context, machine["address"]))
    ]
    count = f"{len(subject.machines) - len(unready)} of {len(subject.machines)}"
    yield VerificationResult(
        "Talos reports every node running and ready", "; ".join([count, *unready]), not unready
    )


def _read_unready_reason(context: OperationContext, address: str) -> str:
    with probe_talos(context, address, "machine status") as client:
        spec = client.get(MACHINE_STATUS, "machine").spec
    unmet = ", ".join(f"{condition.name} ({condition.reason})" for condition in spec.status.unmet_conditions)
    if spec.stage != _STAGE_RUNNING:
        return unmet or "not in the running stage"
    return "" if spec.status.ready else unmet or "not ready"


def check_mesh(context: OperationContext, subject: VerificationSubject) -> Iterator[VerificationResult]:
    """The KubeSpan mesh is full."""
    if not subject.expectations["talos"].get("kubespan", True):
        return
    expected_peers = len(subject.machines) - 1
    peer_counts = {}
    for machine in subject.machines:
        peers_up, _ = read_kubespan_status(context, machine["address"])
        peer_counts[machine["name"]] = peers_up
    yield VerificationResult(
        f"the KubeSpan mesh is full: {expected_peers} peers up on each of {len(peer_counts)} machines",
        ", ".join(f"{name} {count}" for name, count in peer_counts.items()),
        all(count == expected_peers for count in peer_counts.values()),
    )


CHECKS = (
    check_etcd_quorum,
    check_talos_api,
    check_machines_ready,
    check_mesh,
)
