"""The groups of a cluster's Prometheus rule file, and the alerts on forks, sites and etcd."""

import json
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from datetime import UTC
from typing import Any

from meshlab.base.units import humanize_duration
from meshlab.model.alerts.backups import iter_backup_rules
from meshlab.model.alerts.chains import get_turn_s, has_metrics, iter_chain_rules
from meshlab.model.alerts.disks import iter_disk_rules
from meshlab.model.alerts.rules import (
    CLUSTER_LABEL,
    CONTROL_PLANE_TURN_S,
    DAY_S,
    MINUTE_S,
    OUTAGE_S,
    SCRAPE_INTERVAL_S,
    TRIAGE,
    Rule,
    add_label,
    build_alert,
    format_job,
    format_selector,
    get_metric_name,
)
from meshlab.model.alerts.vault import iter_vault_rules
from meshlab.model.chains.replicas import NAMESPACE, ChainReplica
from meshlab.model.components import Machine
from meshlab.model.platform.chain_service import ChainService
from meshlab.model.tables.fork_readiness import RELEASE_DUE_DAYS, assess_workloads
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


def iter_fork_rules(topology: Topology) -> Iterator[Rule]:
    for workload, readiness in assess_workloads(topology):
        if readiness.missed and workload.machines:
            fork = readiness.missed[0].fork
            yield build_alert(
                "MeshlabForkApproaching",
                expr=f"vector({fork.time.replace(tzinfo=UTC).timestamp():.0f}) - time() < {RELEASE_DUE_DAYS * DAY_S}",
                for_s=MINUTE_S,
                summary=f"{readiness.client} {readiness.release} of {workload.name} lacks {{{{ $labels.fork }}}}",
                description=f"From {fork.when}, it cannot follow its chain. Set `{readiness.key}` to a later"
                " release, and apply.",
                command="meshlab review cluster.yaml",
                workload=workload.name,
                namespace=NAMESPACE,
                fork=re.sub(r"[{}]", "", fork.name),  # Prometheus expands templates in label values.
                client=readiness.client,
            )


def iter_site_rules(
    topology: Topology, replicas: Sequence[ChainReplica], etcd: Sequence[Machine]
) -> Iterator[Rule]:
    """Yield an alert for each site whose targets have all stopped answering while others still do."""
    targets = [
        (topology.machine(replica.machine), topology.platform.get_service(replica.workload).name)
        for replica in replicas
    ]
    targets += [(member, format_job("etcd")) for member in etcd]
    sites = sorted({machine.site for machine, _ in targets})
    cluster = {CLUSTER_LABEL: topology.name}
    if len(sites) < 2:
        return
    for site in sites:
        nodes = sorted({machine.name.replace(".", "[.]") for machine, _ in targets if machine.site == site})
        inside = "up" + format_selector(cluster, f"node=~{json.dumps('|'.join(nodes))}")
        # Only if a service has two members there is one of them up throughout a rollout.
        is_redundant = max(Counter(name for machine, name in targets if machine.site == site).values()) > 1
        turn_s = max([CONTROL_PLANE_TURN_S, *(get_turn_s(replica.role) for replica in replicas)])
        yield build_alert(
            "MeshlabSiteCutOff",
            expr=f"absent({inside} == 1) and on () max_over_time({inside}[7d]) == 1"
            f" and on () up{format_selector(cluster)} == 1",
            for_s=OUTAGE_S if is_redundant else turn_s,
            summary=f"Prometheus reaches nothing in {site}",
            description="The site is down, or the link between it and Prometheus has failed.",
            command=TRIAGE,
            severity="critical",
            site=site,
        )


def iter_etcd_rules(topology: Topology, members: Sequence[Machine]) -> Iterator[Rule]:
    if not members:
        return
    job = format_job("etcd")
    scraped = {CLUSTER_LABEL: topology.name, "job": job}
    has_leader = get_metric_name("etcd", "has-leader") + format_selector(scraped)
    yield build_alert(
        "MeshlabEtcdNoLeader",
        expr=f"{has_leader} == 0",
        for_s=MINUTE_S,
        summary="etcd on {{ $labels.node }} has no leader",
        description="This member is cut off, or etcd has lost its quorum and Kubernetes accepts no changes.",
        command=TRIAGE,
        severity="critical",
    )
    quorum = len(members) // 2 + 1
    if len(members) > quorum:
        yield build_alert(
            "MeshlabEtcdNoSpareVoter",
            expr=f"(count(max_over_time({has_leader}[{CONTROL_PLANE_TURN_S}s]) == 1) or vector(0)) <= {quorum}",
            for_s=OUTAGE_S,
            summary="etcd has no spare voter",
            description=f"It needs {quorum} of its {len(members)} voters, and at most that many have had a"
            " leader in the last"
            f" {humanize_duration(CONTROL_PLANE_TURN_S)}.",
            command=TRIAGE,
            job=job,
        )
    for member in members:
        yield build_alert(
            "MeshlabTargetDown",
            expr=f"absent(up{format_selector(scraped | {'node': member.name})} == 1)",
            for_s=CONTROL_PLANE_TURN_S,
            summary=f"etcd on {member.name} reports no metrics",
            description="The member is down, or Prometheus cannot reach it.",
            command=f"{TRIAGE} --about node/{member.name}",
            job=job,
            node=member.name,
        )
