"""Prometheus rules for a cluster's chain replicas, Vault, etcd and backups, with thresholds from the model.

The rules do not depend on today's date, so a plan changes them only if the spec or a table has changed. They expect
the target labels of `meshlab.provision.manifests.monitoring`. A replica's "turn" is the time for which a rollout takes
it out of service. A series is "scraped" from a program, or "recorded" by one of these rules.
"""

from meshlab.model.alerts.chains import has_metrics, reports_height
from meshlab.model.alerts.cluster import format_backup_job
from meshlab.model.alerts.groups import build_rule_groups
from meshlab.model.alerts.rules import (
    ALERT_EFFECTS,
    CLUSTER_LABEL,
    SCRAPE_INTERVAL_S,
    AlertEffect,
    format_job,
)
from meshlab.model.alerts.vault import CERTIFICATE_SERIES, build_certificate_group

__all__ = [
    "ALERT_EFFECTS",
    "CERTIFICATE_SERIES",
    "CLUSTER_LABEL",
    "SCRAPE_INTERVAL_S",
    "AlertEffect",
    "build_certificate_group",
    "build_rule_groups",
    "format_backup_job",
    "format_job",
    "has_metrics",
    "reports_height",
]
