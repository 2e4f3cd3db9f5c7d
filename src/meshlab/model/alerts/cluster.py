"""The alerts on forks, sites, etcd, disks and backups."""

import json
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from datetime import UTC

from meshlab.base.units import humanize_duration
from meshlab.model.alerts.chains import get_replica_labels, get_turn_s, has_metrics
from meshlab.model.alerts.rules import (
    ABOUT_POD,
    CLUSTER_LABEL,
    CONTROL_PLANE_TURN_S,
    DAY_S,
    MINUTE_S,
    MISSING_METRIC_S,
    OUTAGE_S,
    TRIAGE,
    Rule,
    build_alert,
    format_job,
    format_selector,
    get_metric_name,
)
from meshlab.model.chains.replicas import NAMESPACE, ChainReplica
from meshlab.model.components import Machine
from meshlab.model.tables.fork_readiness import RELEASE_DUE_DAYS, assess_workloads
from meshlab.model.tables.loading import load_prices
from meshlab.model.tables.metrics import MIN_FREE_FRACTION
from meshlab.model.topology import Topology

_GROWTH_WINDOW_S = 3 * DAY_S
"""It spans several compactions of a chain's database."""

_MEMORY_S = 7 * DAY_S
"""How long the last success of a CronJob counts after its series has ended, so that a deleted one is overdue too."""
_OVERDUE_S = 900
"""The time for which a backup may be late. A Job needs some minutes after its scheduled start."""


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


def _get_lead_days(topology: Topology, replicas: Sequence[ChainReplica]) -> float:
    """Return the longest time that it takes to buy more disk space for any of the replicas."""
    cloud_sites = {site.name for site in topology.sites if site.place == "aws-region"}
    kinds = set()
    for replica in replicas:
        machine = topology.machine(replica.machine)
        if machine.host:
            kinds.add("vm")
        else:
            kinds.add("cloud" if machine.site in cloud_sites else "server")
    prices = load_prices(topology)
    return max(prices[f"lead-time-{kind}"].high for kind in kinds)


def iter_disk_rules(topology: Topology, replicas: Sequence[ChainReplica]) -> Iterator[Rule]:
    """Yield the alerts on the kubelet's volume statistics. They take the series of any job, such as the user's own."""
    chain = format_selector({CLUSTER_LABEL: topology.name, "workload": replicas[0].workload.name})
    for replica in replicas:
        for volume in replica.volumes:
            labels = get_replica_labels(topology, replica)
            labels["persistentvolumeclaim"] = replica.get_claim(volume)
            yield {"record": "meshlab:volume_info", "expr": "vector(1)", "labels": labels}
    volumes = f"meshlab:volume_info{chain} and on (persistentvolumeclaim)"
    free, size = (
        get_metric_name("kubelet", quantity) + format_selector({"namespace": NAMESPACE})
        for quantity in ("free-bytes", "capacity")
    )
    lead_days = _get_lead_days(topology, replicas)
    # A first sync fills a disk much faster than the chain grows, so the window must begin after it.
    is_settled = (
        f"on (replica) meshlab:replica_has_synced{chain}"
        if has_metrics(replicas[0])
        else f"on (persistentvolumeclaim) {free}"
    )
    yield build_alert(
        "MeshlabDiskFilling",
        expr=f"{volumes} predict_linear({free}[{_GROWTH_WINDOW_S}s], {round(lead_days * DAY_S)}) < 0"
        f" and {is_settled} offset {_GROWTH_WINDOW_S}s",
        for_s=3600,
        summary="{{ $labels.persistentvolumeclaim }} on {{ $labels.node }} fills before a new disk would arrive",
        description="At the growth of the last three days, it is full within the purchase lead time of"
        f" {lead_days:g} d.",
        command="meshlab capacity cluster.yaml",
    )
    yield build_alert(
        "MeshlabDiskAlmostFull",
        expr=f"{volumes} {free} / {size} < {MIN_FREE_FRACTION}",
        for_s=5 * MINUTE_S,
        summary="{{ $labels.persistentvolumeclaim }} on {{ $labels.node }} is almost full",
        description=f"Less than {MIN_FREE_FRACTION:.0%} is free. A full disk can corrupt the database: raise"
        " `storage`.",
        command=ABOUT_POD,
        severity="critical",
    )
    yield build_alert(
        "MeshlabMetricMissing",
        expr=f"meshlab:volume_info{chain} unless on (persistentvolumeclaim) {free}",
        for_s=MISSING_METRIC_S,
        summary="The free space of {{ $labels.persistentvolumeclaim }} on {{ $labels.node }} is unknown",
        description="Its disk alerts cannot fire. Its pod is not running, or Prometheus does not scrape the kubelet.",
        command=ABOUT_POD,
    )


def format_backup_job(subject: str) -> str:
    """Return the name of the CronJob that backs up ``etcd`` or ``vault``."""
    return f"{subject}-backup"


def iter_backup_rules(topology: Topology, *, has_vault: bool, has_etcd: bool) -> Iterator[Rule]:
    """Yield the alerts on backups that fail or stop. Only direct mode has etcd's CronJob, so Vault's shows a gap."""
    has_etcd_job = has_etcd and topology.orchestrator is None
    if topology.backups is None or not (has_vault or has_etcd_job):
        return
    names = "|".join(map(format_backup_job, ("etcd", "vault")))
    jobs = format_selector({}, f'cronjob=~"{names}"', 'namespace=~"kube-system|vault"')
    succeeded, created = (get_metric_name("kube-state-metrics", name) for name in ("succeeded", "created"))
    last_success, creation = (
        f"max by (namespace, cronjob) (max_over_time({metric}{jobs}[{_MEMORY_S}s]))"
        for metric in (succeeded, created)
    )
    limit_s = round(2 * topology.backups.every)
    yield build_alert(
        "MeshlabBackupOverdue",
        expr=f"time() - ({last_success} or {creation}) > {limit_s}",
        for_s=_OVERDUE_S,
        summary=f"{{{{ $labels.cronjob }}}} has not succeeded for {humanize_duration(limit_s)}",
        description="Its Jobs fail, or it is suspended or deleted. A restore would lose all later changes.",
        command=TRIAGE + " --about {{ $labels.namespace }}",
    )
    expected = format_backup_job("vault" if has_vault else "etcd")
    yield build_alert(
        "MeshlabMetricMissing",
        expr=f"absent({created}{format_selector({'cronjob': expected})})",
        for_s=MISSING_METRIC_S,
        summary="The time of the last backup is unknown",
        description="Its alert cannot fire. The CronJob is missing, or Prometheus does not scrape kube-state-metrics.",
        command="meshlab status cluster.yaml",
    )
