"""All rules of the review, and the review itself."""

from __future__ import annotations

from meshlab.model.topology import Topology
from meshlab.review import import_incomplete, not_judged
from meshlab.review.addresses import (
    etcd_address_open,
    pods_network_too_small,
    range_taken_elsewhere,
    ranges_overlap,
)
from meshlab.review.endpoint import (
    endpoint_is_one_machine,
    endpoint_of_nobody,
    load_balancer_hairpin,
    vip_across_networks,
    vip_is_taken,
)
from meshlab.review.firewall import (
    api_public,
    etcd_ports_public,
    no_worker_firewall,
    node_ports_closed,
    node_ports_public,
    talos_api_public,
    wireguard_port_closed,
)
from meshlab.review.interface import ORDER, Finding, Rule
from meshlab.review.machines import (
    below_talos_minimum,
    hardly_ever_up,
    host_overcommitted,
    machine_overcommitted,
    node_not_ready,
    solana_sysctls,
    time_server_alone,
)
from meshlab.review.management import (
    discovery_down_reboot,
    discovery_embedded,
    omni_is_the_only_door,
    omni_kms_reboot,
)
from meshlab.review.network import (
    cilium_past_kubespan,
    clear_text_bypass,
    doubly_wrapped_pods,
    link_loses_much,
    mtu_pod_overlay,
    nat_peers_cannot_meet,
    overlay_slash_24,
    pods_reach_all_pods,
    sites_cannot_meet,
    underlay_mtu_too_small,
)
from meshlab.review.quorum import (
    asg_around_etcd,
    control_plane_without_vote,
    etcd_edge_to_workers,
    etcd_over_slow_link,
    etcd_voter_on_worker,
    even_voters,
    quorum_in_one_site,
    quorum_in_one_zone,
    quorum_on_one_host,
    shared_fate_vault_etcd,
    single_voter,
    too_many_voters,
)
from meshlab.review.storage import (
    disk_endurance_unknown,
    disk_too_small,
    etcd_disk_too_few_iops,
    etcd_disk_too_slow,
    etcd_quota,
    etcd_shares_its_disk,
    grace_too_short,
    single_replica_local_disk,
    volume_size_unstated,
)
from meshlab.review.vault import (
    autopilot_removes_too_soon,
    shamir_seal_needs_people,
    vault_audit_device_alone,
    vault_pods_unprotected,
    vault_voters_elsewhere,
)
from meshlab.review.versions import (
    chain_client_too_old,
    etcd_too_old,
    image_not_published,
    kubernetes_talos_mismatch,
    omni_asks_through_masters,
    raft_without_pre_vote,
)
from meshlab.review.workloads import (
    budget_allows_outage,
    budget_blocks_drain,
    placement_violates_constraints,
    pods_pending_after_loss,
    pods_unschedulable,
    replicas_share_failure_domain,
    tolerates_lost_node,
)

RULES: tuple[Rule, ...] = (
    cilium_past_kubespan,
    clear_text_bypass,
    doubly_wrapped_pods,
    link_loses_much,
    mtu_pod_overlay,
    nat_peers_cannot_meet,
    overlay_slash_24,
    pods_reach_all_pods,
    sites_cannot_meet,
    underlay_mtu_too_small,
    etcd_address_open,
    pods_network_too_small,
    range_taken_elsewhere,
    ranges_overlap,
    endpoint_is_one_machine,
    endpoint_of_nobody,
    load_balancer_hairpin,
    vip_across_networks,
    vip_is_taken,
    asg_around_etcd,
    control_plane_without_vote,
    etcd_edge_to_workers,
    etcd_over_slow_link,
    etcd_voter_on_worker,
    even_voters,
    quorum_in_one_site,
    quorum_in_one_zone,
    shared_fate_vault_etcd,
    single_voter,
    too_many_voters,
    disk_endurance_unknown,
    disk_too_small,
    volume_size_unstated,
    etcd_disk_too_few_iops,
    etcd_disk_too_slow,
    etcd_quota,
    etcd_shares_its_disk,
    grace_too_short,
    single_replica_local_disk,
    below_talos_minimum,
    hardly_ever_up,
    machine_overcommitted,
    solana_sysctls,
    time_server_alone,
    autopilot_removes_too_soon,
    shamir_seal_needs_people,
    vault_audit_device_alone,
    vault_pods_unprotected,
    vault_voters_elsewhere,
    discovery_down_reboot,
    discovery_embedded,
    omni_is_the_only_door,
    omni_kms_reboot,
    api_public,
    etcd_ports_public,
    no_worker_firewall,
    node_ports_closed,
    node_ports_public,
    talos_api_public,
    wireguard_port_closed,
    chain_client_too_old,
    image_not_published,
    etcd_too_old,
    kubernetes_talos_mismatch,
    omni_asks_through_masters,
    raft_without_pre_vote,
    host_overcommitted,
    quorum_on_one_host,
    budget_allows_outage,
    budget_blocks_drain,
    placement_violates_constraints,
    pods_pending_after_loss,
    pods_unschedulable,
    replicas_share_failure_domain,
    tolerates_lost_node,
    not_judged,
    node_not_ready,
    import_incomplete,
)


def rule_id(rule: Rule) -> str:
    """Gives a rule's fixed id, which is the name of its file: ``overlay-slash-24``."""
    return rule.__name__.rpartition(".")[2].replace("_", "-")


def review(topology: Topology) -> tuple[Finding, ...]:
    """Check a design against all review rules and return the findings, most severe first.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> review(reference())[0].rule
    'asg-around-etcd'
    """
    found = [finding for rule in RULES for finding in rule.look(topology)]
    return tuple(sorted(found, key=lambda f: (ORDER.index(f.severity), f.rule, f.components)))
