"""The registry of review rules, and the function that runs them."""

from dataclasses import replace
from difflib import get_close_matches

from meshlab.base.errors import InputError
from meshlab.model.assumptions.gaps import drop_stale_gaps
from meshlab.model.topology import Topology
from meshlab.review import (
    addresses,
    chain_load,
    chain_settings,
    chains,
    coverage,
    endpoint,
    facts,
    firewall,
    internet,
    machines,
    management,
    network,
    quorum,
    speed,
    storage,
    tested_versions,
    vault,
    versions,
    workloads,
)
from meshlab.review.interface import SEVERITY_ORDER, Finding, ReviewRule
from meshlab.review.plugins import load_rule_plugins, run_rule_plugins

DATA_LOSS_RISK = "data-loss"
"""The entry of `accepted-risks` with which `check` passes the removal of Vault or a chain. It is no review rule."""
HOST_API_RISK = "host-api-open"
"""The entry with which ``--only workloads`` deploys a chain whose APIs listen on its machines' own addresses."""
NO_BRING_UP_RISK = "no-bring-up"
"""The entry with which `check` passes a spec that `plan` refuses, because another tool builds the cluster."""
NO_BACKUPS_RISK = "no-backups"
"""The entry with which a bring-up accepts a new cluster whose etcd or Vault has no backups outside it."""
SEALED_UPGRADE_RISK = "upgrade-seals-vault"
"""The entry with which Omni may upgrade a Talos that reboots although a Vault pod is still sealed."""

RULES: tuple[ReviewRule, ...] = (
    network.check_cilium_bypasses_kubespan,
    network.check_clear_text_bypass,
    network.check_double_encapsulation,
    network.check_link_packet_loss,
    network.check_pod_mtu,
    network.check_nat_traversal,
    network.check_overlay_subnet,
    network.check_pod_isolation,
    network.check_site_connectivity,
    network.check_underlay_mtu_too_small,
    internet.check_peer_traffic_route,
    internet.check_single_uplink,
    addresses.check_etcd_advertised_subnet,
    addresses.check_pod_network_size,
    addresses.check_reserved_ranges,
    addresses.check_ranges_overlap,
    endpoint.check_single_machine_endpoint,
    endpoint.check_endpoint_owner,
    endpoint.check_load_balancer_hairpin,
    endpoint.check_vip_across_networks,
    endpoint.check_vip_conflict,
    quorum.check_etcd_in_scaling_group,
    quorum.check_control_plane_without_vote,
    quorum.check_etcd_edge_to_workers,
    quorum.check_etcd_over_slow_link,
    quorum.check_etcd_voter_on_worker,
    quorum.check_even_voters,
    quorum.check_quorum_in_one_site,
    quorum.check_quorum_in_one_zone,
    quorum.check_shared_fate_vault_etcd,
    quorum.check_single_voter,
    quorum.check_too_many_voters,
    storage.check_disk_endurance_unknown,
    storage.check_disk_too_small,
    storage.check_volume_size_unstated,
    storage.check_etcd_disk_iops,
    storage.check_etcd_disk_too_slow,
    storage.check_etcd_quota,
    storage.check_etcd_shared_disk,
    storage.check_grace_period,
    storage.check_single_replica_local_disk,
    speed.check_disk_too_slow,
    speed.check_network_too_slow,
    speed.check_uplink_too_slow,
    speed.check_tables_readable,
    machines.check_below_talos_minimum,
    machines.check_instance_in_data_centre,
    machines.check_instance_size,
    machines.check_low_uptime,
    machines.check_machine_overcommitted,
    machines.check_solana_sysctls,
    machines.check_single_time_server,
    chains.check_chain_volume_names,
    chains.check_chain_machine_repeated,
    chain_load.check_chain_load_margin,
    chain_load.check_chain_proxy_limit,
    chains.check_chain_data_on_one_disk,
    chains.check_chain_pods_unprotected,
    chains.check_chain_client_memory,
    chains.check_chain_cache_cut,
    chain_settings.check_chain_deployable,
    chains.check_chain_first_sync,
    chains.check_chain_archive_mode,
    vault.check_autopilot_removes_too_soon,
    vault.check_manual_unseal,
    vault.check_kms_seal_placement,
    vault.check_single_audit_device,
    vault.check_snapshots,
    vault.check_vault_pods_unprotected,
    vault.check_vault_voter_placement,
    management.check_discovery_down_reboot,
    management.check_discovery_embedded,
    management.check_omni_only_access,
    management.check_omni_kms_reboot,
    management.check_etcd_backups,
    firewall.check_api_public,
    firewall.check_etcd_ports_public,
    firewall.check_worker_firewall,
    firewall.check_node_ports_closed,
    firewall.check_node_ports_public,
    firewall.check_talos_api_public,
    firewall.check_chain_api_public,
    firewall.check_firewall_unknown,
    firewall.check_wireguard_port_closed,
    versions.check_chain_client_too_old,
    versions.check_chain_forks_unknown,
    facts.check_facts_expired,
    versions.check_image_not_published,
    versions.check_etcd_too_old,
    versions.check_kubernetes_talos_mismatch,
    tested_versions.check_untested_versions,
    versions.check_omni_worker_access,
    versions.check_talos_security_fixes,
    versions.check_firewall_blocks_omni_tunnel,
    versions.check_raft_without_pre_vote,
    machines.check_host_overcommitted,
    quorum.check_quorum_on_one_host,
    workloads.check_budget_allows_outage,
    workloads.check_budget_blocks_drain,
    workloads.check_dependency_paths,
    workloads.check_placement_violates_constraints,
    workloads.check_pods_pending_after_loss,
    workloads.check_pods_unschedulable,
    workloads.check_replicas_share_failure_domain,
    workloads.check_tolerates_lost_node,
    workloads.check_webhook_blocks_recovery,
    coverage.check_unreviewed_components,
    machines.check_node_not_ready,
    coverage.check_import_incomplete,
)


def review(topology: Topology, *, without: tuple[str, ...] = ()) -> tuple[Finding, ...]:
    """Check a design against the review rules, `without` some, and return the findings, most severe first.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> review(reference())[0].rule
    'asg-around-etcd'
    """
    topology = drop_stale_gaps(topology)
    findings = [finding for rule in RULES if rule.id not in without for finding in rule.check(topology)]
    findings = _apply_accepted_risks([*findings, *run_rule_plugins(topology)], topology)
    return tuple(sorted(findings, key=lambda f: (SEVERITY_ORDER.index(f.severity), f.rule, f.components)))


def _apply_accepted_risks(findings: list[Finding], topology: Topology) -> list[Finding]:
    """Downgrade the warnings that the spec accepts. Raise `InputError` if it names an unknown rule."""
    reasons = {risk.rule: risk.reason for risk in topology.accepted_risks}
    known_rules = {rule.id for rule in RULES}
    known_rules |= {
        DATA_LOSS_RISK,
        HOST_API_RISK,
        NO_BACKUPS_RISK,
        NO_BRING_UP_RISK,
        SEALED_UPGRADE_RISK,
        *(finding.rule for finding in findings),
    }
    plugins = load_rule_plugins()
    known_rules |= {rule.id for plugin in plugins for rule in plugin.value or ()}
    all_rules_loaded = all(plugin.value is not None for plugin in plugins)
    for rule in reasons:
        if rule not in known_rules and all_rules_loaded:
            similar = get_close_matches(rule, known_rules, n=1)
            hint = f"did you mean {similar[0]!r}?" if similar else "use an id that `meshlab review` prints"
            raise InputError.single(
                topology.origin or topology.name, f"accepted-risks: unknown rule {rule!r}", hint
            )
    return [
        replace(finding, severity="info", accepted=reasons[finding.rule])
        if finding.severity == "warning" and finding.rule in reasons
        else finding
        for finding in findings
    ]
