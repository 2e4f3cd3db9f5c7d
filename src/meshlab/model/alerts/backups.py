"""The alerts on the CronJobs that back up etcd and Vault. They read kube-state-metrics, through any job."""

from collections.abc import Iterator

from meshlab.base.units import humanize_duration
from meshlab.model.alerts.rules import (
    DAY_S,
    MISSING_METRIC_S,
    TRIAGE,
    Rule,
    build_alert,
    format_selector,
    get_metric_name,
)
from meshlab.model.topology import Topology

_MEMORY_S = 7 * DAY_S
"""How long the last success of a CronJob counts after its series has ended, so that a deleted one is overdue too."""
_OVERDUE_S = 900
"""The time for which a backup may be late. A Job needs some minutes after its scheduled start."""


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
