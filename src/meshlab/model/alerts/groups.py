"""Collect a cluster's rules into the groups of a Prometheus rule file."""

from collections.abc import Iterator, Sequence
from typing import Any

from meshlab.model.alerts.chains import has_metrics, iter_chain_rules
from meshlab.model.alerts.cluster import (
    iter_backup_rules,
    iter_disk_rules,
    iter_etcd_rules,
    iter_fork_rules,
    iter_site_rules,
)
from meshlab.model.alerts.rules import CLUSTER_LABEL, MINUTE_S, SCRAPE_INTERVAL_S, Rule, add_label
from meshlab.model.alerts.vault import iter_vault_rules
from meshlab.model.chains.replicas import ChainReplica
from meshlab.model.components import Machine
from meshlab.model.platform.chain_service import ChainService
from meshlab.model.topology import Topology


def build_rule_groups(
    topology: Topology, replicas: Sequence[ChainReplica], vault_pods: Sequence[str], etcd: Sequence[Machine]
) -> list[dict[str, Any]]:
    """Return the groups of a Prometheus rule file. `vault_pods` are ``namespace/name``, and `etcd` the members."""
    groups = [
        group
        for service in topology.platform.chain_services
        for group in _iter_chain_groups(topology, service, replicas)
    ]
    groups += [
        ("forks", MINUTE_S, iter_fork_rules(topology)),
        ("vault", SCRAPE_INTERVAL_S, iter_vault_rules(topology, vault_pods)),
        ("etcd", SCRAPE_INTERVAL_S, iter_etcd_rules(topology, etcd)),
        ("backups", MINUTE_S, iter_backup_rules(topology, has_vault=bool(vault_pods), has_etcd=bool(etcd))),
        ("sites", SCRAPE_INTERVAL_S, iter_site_rules(topology, list(filter(has_metrics, replicas)), etcd)),
    ]
    rule_groups = []
    for name, interval_s, rules in groups:
        if labelled := list(add_label(rules, CLUSTER_LABEL, topology.name)):
            group_name = f"meshlab-{topology.name}-{name}"
            rule_groups.append({"name": group_name, "interval": f"{interval_s}s", "rules": labelled})
    return rule_groups


def _iter_chain_groups(
    topology: Topology, service: ChainService, replicas: Sequence[ChainReplica]
) -> Iterator[tuple[str, int, Iterator[Rule]]]:
    """Yield the name, interval and rules of each group."""
    for name in service.workload_names:
        own = [replica for replica in replicas if replica.workload.name == name]
        if not own:
            continue
        if has_metrics(own[0]):
            rules = iter_chain_rules(topology, service, own)
            yield f"chain-{name}", SCRAPE_INTERVAL_S, add_label(rules, "workload", name)
        yield f"disks-{name}", MINUTE_S, add_label(iter_disk_rules(topology, own), "workload", name)
