"""State what the results assume about platform software and volumes.

A profile describes how one kind of software or storage driver behaves when pods fail. A `ServingGroup` is the workloads
that provide one service together.
"""

from meshlab.base.messages.sanitize import join_truncated
from meshlab.model.assumptions.scope import ADMISSION, compute_scope
from meshlab.model.components import Workload
from meshlab.model.constraints import Volume
from meshlab.model.platform.platform import Platform, ServingGroup
from meshlab.model.platform.pod_replacement import find_failover_blocker
from meshlab.model.platform.profiles import NO_SOFTWARE, UNKNOWN_STATEFUL
from meshlab.model.topology import Topology

_SERVICE_FIELDS = ("request_retries", "connections", "daily_low", "proxy")


def list_platform_notes(topology: Topology) -> list[str]:
    """Return one sentence for each profile's assumptions, with the workloads that they concern."""
    platform = topology.platform
    # Workloads with the same subject and text share one note.
    names_by_note: dict[tuple[str, str], list[str]] = {}
    for group in platform.groups:
        text = "; ".join(_list_software_assumptions(platform, group))
        subject = group.profile.name if group.profile else "unknown software"
        names_by_note.setdefault((subject, text), []).extend(member.name for member in group.members)
    for workload in topology.all_workloads:
        for volume in workload.claims:
            if volume.type != "local":
                text = "; ".join(_list_volume_assumptions(platform, workload, volume))
                profile = platform.registry.find_driver(volume.driver)
                driver = profile.name if profile else volume.driver or volume.type
                names_by_note.setdefault((f"{driver} volumes", text), []).append(workload.name)
    notes = list_shared_services(topology)
    notes += [
        f"For {join_truncated(dict.fromkeys(names))} ({subject}): {text}."
        for (subject, text), names in names_by_note.items()
        if text
    ]
    if servers := [server.name for server in topology.platform.webhook_servers]:
        notes.append(f"Fail-closed webhooks block new pods while these are down: {join_truncated(servers)}.")
    if topology.applications:
        notes += [f"Admission webhooks: {reason}." for reason in compute_scope(topology).reasons(ADMISSION)]
    return notes


def list_shared_services(topology: Topology) -> list[str]:
    """Return a note for each chain's Service that has several workloads, with the request limit that it assumes."""
    notes = []
    for service in topology.platform.chain_services:
        if len(service.workloads) == 1:
            continue
        note = (
            f"These workloads share a Service: {join_truncated(service.workload_names)}. "
            f"The results for {service.main.name} cover all its replicas."
        )
        limits = {workload.max_requests_per_second for workload in service.workloads}
        if len(limits) > 1 and 0 in limits:
            lowest = min(filter(None, limits))
            note += f" One without `max-requests-per-second` is assumed to have the lowest, {lowest:,.0f}."
        for field in _SERVICE_FIELDS:
            if len({getattr(workload, field) for workload in service.workloads} - {None}) > 1:
                note += f" They differ in `{field.replace('_', '-')}`; the first that states it applies."
        notes.append(note)
    return notes


def _list_software_assumptions(platform: Platform, group: ServingGroup) -> list[str]:
    main = group.members[0]
    profile = group.profile
    if profile is None:
        # One replica of a chain is known to be enough, and Vault has a Raft group.
        is_stateful = main.controller == "statefulset" and main.claims and not main.is_managed
        if is_stateful and group.replicas > 1 and group.min_ready == 1 and main.software != NO_SOFTWARE:
            return ["any one pod is assumed to be enough; set `software` or `min-ready` if it is not"]
        return []
    assumptions = []
    if profile.quorum != "one" and profile.name != UNKNOWN_STATEFUL and group.replicas > 1:
        assumptions.append(
            "all pods must be ready" if profile.quorum == "all" else "a majority of the pods must be ready"
        )
    if profile.note and (group.replicas > 1 or profile.dependents != "none"):
        assumptions.append(profile.note)
    if group.needs_promotion and not group.stated_leader:
        assumptions.append("the first pod is assumed to be the primary; set `leader` to state it")
    if group.needs_promotion and not platform.list_operators(group):
        assumptions.append(f"no workload is a {profile.operator}, so the operator is assumed never to fail")
    return assumptions


def _list_volume_assumptions(platform: Platform, workload: Workload, volume: Volume) -> list[str]:
    profile = platform.registry.find_driver(volume.driver)
    if profile is None:
        if volume.driver:
            return [f"the driver has no profile, so its volumes count as `{volume.type}` and it never fails"]
        if volume.type == "network" and not find_failover_blocker(workload):
            return [
                "network volumes are assumed to need no detach, like NFS",
                "set `volume: attached` for a ReadWriteOnce block volume, which stays attached to a failed node",
            ]
        return []
    assumptions = [profile.note] if profile.note else []
    if storage := platform.find_storage(volume):
        assumptions.append(
            f"the nodes that hold each volume's replicas are not known, so the loss of any "
            f"{storage.tolerated_nodes + 1} of the {len(storage.nodes)} storage nodes is assumed to block it"
            + (", unless another zone keeps a replica" if storage.tolerated_zones else "")
        )
    missing = [name for name in profile.needs if not platform.find_groups(name)]
    if not storage:
        missing += profile.stored_on
    if missing:
        assumptions.append(f"the spec has no {' or '.join(missing)} pods, so they are assumed never to fail")
    return assumptions
