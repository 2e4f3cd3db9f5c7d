"""The rules that find facts in evidence."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace

from meshlab.incident.detect import (
    certificates,
    changes,
    clocks,
    harmless,
    measures,
    mesh,
    metrics,
    outside,
    paths,
    ways,
)
from meshlab.incident.detect.chains import heights, limits, partners, refusals, rewinds, stores
from meshlab.incident.detect.etcd import clients, disk, leaders, learners, members, peers, storage
from meshlab.incident.detect.interface import UNNAMED, Evidence, Finding, Rule
from meshlab.incident.detect.kubernetes import api, nodes, pods
from meshlab.incident.detect.machines import ends, hardware, instances, kills, talos
from meshlab.incident.detect.vault import audit, seals, servers, terms
from meshlab.incident.detect.vault import peers as peers_of_vault

RULES: tuple[Rule, ...] = (
    # etcd
    leaders.changes,
    leaders.leaderless,
    disk.slow_disk,
    disk.slow_answers,
    members.removed_alive,
    members.returned,
    members.changed,
    members.compared,
    members.other_cluster,
    members.misjoined,
    members.came_back_empty,
    members.too_few,
    learners.stuck,
    peers.unreached,
    peers.by_metrics,
    storage.nospace,
    storage.full_disk,
    storage.corrupt,
    storage.damaged,
    clients.unserved,
    clients.ahead,
    # Vault
    terms.changes,
    terms.disruptive_rejoin,
    servers.removed,
    servers.one_way,
    seals.sealed,
    seals.keeper_away,
    seals.empty,
    seals.foreign,
    peers_of_vault.unreached,
    peers_of_vault.ended,
    peers_of_vault.in_vain,
    peers_of_vault.misaddressed,
    audit.blocked,
    # clocks and certificates
    clocks.too_new,
    certificates.refused,
    certificates.shown,
    clocks.off,
    clocks.was_set,
    # machines and the mesh
    talos.killed,
    talos.restarted,
    talos.unwell,
    hardware.full,
    hardware.broken,
    hardware.stood_still,
    hardware.failed,
    hardware.slow,
    hardware.crowded,
    hardware.files,
    hardware.ports,
    ends.last_words,
    ends.again,
    mesh.pair_down,
    mesh.handshakes,
    # Kubernetes
    nodes.node_deleted,
    api.client_fault,
    api.one_api_server,
    api.webhooks,
    api.overloaded,
    api.without_lease,
    api.strangers,
    api.unanswered,
    nodes.cut_off,
    nodes.runtime_hangs,
    nodes.runtime_untold,
    nodes.without_network,
    pods.waiting,
    pods.evicted,
    pods.pressed,
    pods.ending,
    pods.probed,
    # what changed
    changes.lane,
    # instances of AWS
    instances.ended,
    instances.impaired,
    instances.refused,
    # metrics
    metrics.unmeasured,
    measures.troubles,
    measures.unread,
    # what is none
    harmless.probes,
    measures.false_alarms,
    # the network, and services outside of the cluster
    outside.away,
    outside.omni_link,
    outside.disconnected,
    outside.unconnected,
    outside.unanswered,
    outside.unresolved,
    outside.loop,
    paths.largest,
    paths.one_way,
    ways.slow,
    # chain nodes
    kills.by_kernel,
    kills.without_memory,
    kills.by_others,
    rewinds.unclean,
    refusals.too_old,
    refusals.same_block,
    refusals.incompatible,
    stores.full,
    stores.damaged,
    stores.other_state,
    stores.twice,
    heights.standing,
    limits.reached,
    limits.slow_snapshots,
    partners.missing,
)

_QUOTES = ("ended", "certificate-shown", "no-answer", "killed")
"""Faults of findings that quote what others may explain."""


def findings(evidence: Evidence, rules: Sequence[Rule] = RULES) -> tuple[Finding, ...]:
    """Gives all that the rules find, in the order of time; what has no time comes last.

    What only quotes a program is told where no fact that says more rests on the same lines.
    """
    found = [finding for rule in rules for finding in rule(evidence)]
    found = [one if one.component else replace(one, component=UNNAMED) for one in found]
    known = {line for one in found if one.fault not in _QUOTES for line in one.proof}
    found = [one for one in found if one.fault not in _QUOTES or known.isdisjoint(one.proof)]
    return in_order(found)


def in_order(found: Iterable[Finding]) -> tuple[Finding, ...]:
    """Gives findings in the order of time; what has no time comes last."""
    return tuple(
        sorted(found, key=lambda one: (one.start[0] == float("-inf"), one.start, one.component, one.kind))
    )
