"""Detect Prometheus series that come from more than one cluster.

A shared server holds the metrics of several clusters. Combining them would give wrong results, so the user is
asked to choose one with a label selector.
"""

import re
import shlex
from collections.abc import Collection, Iterable, Mapping
from functools import lru_cache
from typing import NamedTuple

from meshlab.base.errors import InputError
from meshlab.prometheus.selector import LabelMatcher

CLUSTER_LABELS = (
    "cluster",
    "cluster_name",
    "clusterName",
    "cluster_id",
    "clusterID",
    "k8s_cluster",
    "k8s_cluster_name",
    "kube_cluster",
    "kubernetes_cluster",
    "origin_prometheus",
    "env",
    "environment",
    "tenant_id",
    "__tenant_id__",
    "vm_account_id",
    "meshlab_cluster",
)
"""Labels that distinguish clusters. Region and zone are not among them, because one cluster can span several."""
BY_CLUSTER = ", ".join(CLUSTER_LABELS)
"""The label list for a PromQL ``by (...)`` clause that keeps clusters apart."""
REPLICA_LABELS = ("prometheus_replica", "replica", "__replica__", "receive_replica", "rule_replica")
"""Labels that distinguish the HA replicas of one Prometheus."""
_INFRASTRUCTURE_METRIC_PREFIXES = ("node_", "kubelet_", "container_", "kube_pod_container_", "etcd_")
_MAX_DISPLAYED_VALUES = 12
_RELABELLING_SAMPLES = 3
"""When a label is added, range queries return both the old and the new series for up to this many steps."""


class SampledSeries(NamedTuple):
    """The metric name, labels and sample times of a series."""

    metric: str
    labels: Mapping[str, str]
    times: Collection[float]


class MixedClusters(NamedTuple):
    """A label whose values show that series come from several clusters."""

    label: str
    values: tuple[str, ...]

    def __str__(self) -> str:
        value_list = ", ".join(f'"{value[:80]}"' for value in self.values[:_MAX_DISPLAYED_VALUES])
        if len(self.values) > _MAX_DISPLAYED_VALUES:
            value_list += ", ..."
        return f"the series come from {len(self.values)} clusters: label {self.label} has the values {value_list}"

    def error(self, source: str) -> InputError:
        """Return the error that asks the user to choose a cluster."""
        example = str(LabelMatcher(self.label.replace("-", "_"), "=", next(filter(None, self.values))))
        hint = (
            f"choose one, as in --selector {shlex.quote(example)}; "
            "in Python, pass selector= to with_inputs(), capacity() or meshlab.Prometheus()"
        )
        return InputError.single(source, str(self), hint)


@lru_cache(maxsize=1024)
def normalize_label(label: str) -> str:
    """Return a label name without case and punctuation, which CSV headers do not preserve."""
    return re.sub(r"[\W_]", "", label.lower())


_CLUSTER_KEYS = tuple(dict.fromkeys(map(normalize_label, CLUSTER_LABELS)))


def is_cluster_label(label: str) -> bool:
    """Return whether a label or CSV column names a cluster."""
    return normalize_label(label) in _CLUSTER_KEYS


def is_infrastructure_metric(metric: str) -> bool:
    """Return whether a metric's ``cluster`` label names the Kubernetes cluster, and not a Vault or database cluster."""
    return metric.startswith(_INFRASTRUCTURE_METRIC_PREFIXES)


def detect_mixed_clusters(series: Collection[SampledSeries]) -> MixedClusters | None:
    """Return the first cluster label with several values, if any.

    Unlabelled series count as another cluster if they overlap in time with labelled series of the same metric.
    That is how a Prometheus stores its local cluster alongside those that it receives by remote write.
    """
    labels = {label for entry in series for label in entry.labels if is_cluster_label(label)}
    for label in sorted(labels, key=lambda name: (_CLUSTER_KEYS.index(normalize_label(name)), name)):
        relevant_series = [entry for entry in series if not _names_storage_backend(entry, label)]
        values = {entry.labels.get(label, "") for entry in relevant_series}
        # Only meshlab's own scrape jobs set their label, and another job can scrape the same targets.
        if "" in values and (
            label == "meshlab_cluster" or not _unlabelled_overlaps_labelled(relevant_series, label)
        ):
            values.remove("")
        if len(values) > 1:
            return MixedClusters(label, tuple(sorted(values)))
    return None


def _names_storage_backend(series: SampledSeries, label: str) -> bool:
    """Older API servers label their storage size with ``cluster="etcd-0"``."""
    return series.metric.startswith("apiserver_storage_") and series.labels.get(label, "").startswith("etcd-")


def _unlabelled_overlaps_labelled(series: Iterable[SampledSeries], label: str) -> bool:
    labelled_times: dict[str, set[float]] = {}
    unlabelled_times: dict[str, set[float]] = {}
    for entry in series:
        group = labelled_times if entry.labels.get(label) else unlabelled_times
        group.setdefault(entry.metric, set()).update(entry.times)
    for metric in labelled_times.keys() & unlabelled_times.keys():
        first_time = min(labelled_times[metric])
        last_time = max(labelled_times[metric])
        overlap = sum(first_time <= time <= last_time for time in unlabelled_times[metric])
        if overlap > _RELABELLING_SAMPLES or last_time in unlabelled_times[metric]:
            return True
    return False
