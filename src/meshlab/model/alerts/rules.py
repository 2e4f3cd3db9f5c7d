"""What all rules share: their labels, their durations, the builders of alerts, and what each says about a service."""

import json
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from meshlab.model.states import State
from meshlab.model.tables.metrics import find_metric

Rule = dict[str, Any]

CLUSTER_LABEL = "meshlab_cluster"
"""Vault's own series already have the label ``cluster``."""
SCRAPE_INTERVAL_S = 15
MINUTE_S = 60
DAY_S = 86400
OUTAGE_S = 120
"""Longer than a Raft election, and than a rollout needs to hand over from one pod to the next."""
CONTROL_PLANE_TURN_S = 900
"""A drain, an upgrade and a boot of one control-plane node."""
UNSEAL_S = 300
MISSING_METRIC_S = 2 * 3600
"""Longer than any turn. A kubelet reports only the volumes that a pod has mounted."""
TRIAGE = "meshlab triage --from-cluster"
ABOUT_POD = TRIAGE + " --about {{ $labels.namespace }}/{{ $labels.pod }}"


def format_job(role: str) -> str:
    """Return the label ``job`` of a chain's role, of ``vault`` or of ``etcd``."""
    return f"meshlab-{role}"


def add_label(rules: Iterable[Rule], label: str, value: str) -> Iterator[Rule]:
    return (rule | {"labels": {label: value} | rule.get("labels", {})} for rule in rules)


def build_alert(
    name: str, expr: str, for_s: float, summary: str, description: str, command: str, **labels: str
) -> Rule:
    return {
        "alert": name,
        "expr": expr,
        "for": f"{round(for_s)}s",
        "labels": {"severity": "warning"} | labels,
        "annotations": {
            "summary": summary,
            "description": f"{description} Run `{command}`.",
            "command": command,
        },
    }


def format_selector(labels: Mapping[str, str], *matchers: str) -> str:
    return "{" + ",".join([*(f"{key}={json.dumps(value)}" for key, value in labels.items()), *matchers]) + "}"


def get_metric_name(program: str, quantity: str) -> str:
    metric = find_metric(program, quantity)
    assert metric is not None
    return metric.name


class AlertEffect(NamedTuple):
    """What an alert says about the service or site in its labels, or else about `service`.

    `for_s` is the least time for which its condition holds before it fires. If it `decides`, `state` is that of the
    whole service. Otherwise only a member has failed, and the alert does not show whether the others serve.
    """

    title: str
    state: State = State.DEGRADED
    for_s: float = 0.0
    service: str = ""
    decides: bool = False


ALERT_EFFECTS = {
    "MeshlabChainDown": AlertEffect(
        "{component} has too few synced replicas", State.DOWN, OUTAGE_S, decides=True
    ),
    "MeshlabChainOneReplica": AlertEffect("{component} has no spare replica", for_s=MINUTE_S, decides=True),
    "MeshlabReplicaBehind": AlertEffect("a replica of {component} does not follow its chain"),
    "MeshlabTargetDown": AlertEffect("a member of {component} reports no metrics"),
    "MeshlabVaultDown": AlertEffect(
        "{component} has no active server", State.NO_LEADER, OUTAGE_S, service="vault", decides=True
    ),
    "MeshlabVaultSealed": AlertEffect("a server of {component} is sealed", for_s=UNSEAL_S, service="vault"),
    "MeshlabEtcdNoLeader": AlertEffect(
        "a member of {component} has no leader", for_s=MINUTE_S, service="etcd"
    ),
    "MeshlabEtcdNoSpareVoter": AlertEffect("{component} has no spare voter", for_s=OUTAGE_S, service="etcd"),
    "MeshlabSiteCutOff": AlertEffect(
        "Prometheus reaches nothing in {component}", State.UNREACHABLE, OUTAGE_S
    ),
}
"""The alerts that show a present failure. The others are forecasts."""
