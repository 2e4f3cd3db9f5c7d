"""The consequences of review findings, by which a plan ranks its risks."""

from __future__ import annotations

from enum import Enum

from meshlab.review import Finding


class Consequence(Enum):
    """The kinds of consequence, worst first. The values are shown to the user."""

    BROKEN = "Does not work today"
    FAILED_REQUESTS = "Failed requests"
    CLUSTER_OUTAGE = "Control-plane outage"
    DATA_LOSS = "Outage or data loss"
    EXPOSURE = "Open to the internet"
    WORKLOAD_OUTAGE = "Workload outage"
    EXHAUSTION = "Runs out"
    BLOCKED_MAINTENANCE = "Blocked maintenance"
    SITE_OUTAGE = "Outage if a site or link fails"
    OTHER = "Other risk"

    @property
    def rank(self) -> int:
        return list(Consequence).index(self)


RULES_BY_CONSEQUENCE = {
    Consequence.BROKEN: ("disk-too-slow", "network-too-slow", "node-not-ready"),
    Consequence.CLUSTER_OUTAGE: (
        "asg-around-etcd",
        "discovery-down-reboot",
        "endpoint-is-one-machine",
        "etcd-over-slow-link",
        "omni-kms-reboot",
        "quorum-in-one-zone",
        "quorum-on-one-host",
        "single-voter",
    ),
    Consequence.DATA_LOSS: ("single-replica-local-disk",),
    Consequence.EXPOSURE: (
        "api-public",
        "chain-api-public",
        "etcd-ports-public",
        "node-ports-public",
        "talos-api-public",
    ),
    Consequence.WORKLOAD_OUTAGE: (
        "budget-allows-outage",
        "chain-pods-unprotected",
        "pods-pending-after-loss",
        "replicas-share-failure-domain",
        "shamir-seal-needs-people",
        "single-uplink",
        "tolerates-lost-node",
        "uplink-too-slow",
    ),
    Consequence.EXHAUSTION: ("disk-too-small", "etcd-quota", "host-overcommitted"),
    Consequence.BLOCKED_MAINTENANCE: ("budget-blocks-drain",),
    Consequence.SITE_OUTAGE: ("quorum-in-one-site",),
}


def get_consequence(finding: Finding) -> Consequence:
    """Return a finding's consequence. An error of an unlisted rule means that something does not work."""
    default = Consequence.BROKEN if finding.severity == "error" else Consequence.OTHER
    return next((kind for kind, rules in RULES_BY_CONSEQUENCE.items() if finding.rule in rules), default)
