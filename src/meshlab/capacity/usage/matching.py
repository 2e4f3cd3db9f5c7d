"""Match a time series to a component and resource by its metric name, labels or Grafana legend.

Each series also gets a role, such as the used amount, the free amount or the limit of that resource.

A slug is text in lower case with dashes between its words, and a phrase is a run of its words. A series' legend
is the slug of its name and its label values.
"""

import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import NamedTuple

from meshlab.base.messages.suggestions import suggest_names
from meshlab.capacity.usage.series import Series
from meshlab.model import Component, Machine, RaftGroup, Topology, Workload
from meshlab.model.chains.replicas import list_replicas
from meshlab.model.tables.metrics import load_metrics
from meshlab.prometheus.clusters import is_cluster_label

CPU_BURSTS = "container cpu p95 cores"
"""The name of the series with the 95th percentile of a container's CPU rate within each step."""
_ROLES = {
    "used-bytes": ("storage", "used"),
    "free-bytes": ("storage", "free"),
    "capacity": ("storage", "limit"),
    "used-memory": ("memory", "used"),
    "free-memory": ("memory", "free"),
    "total-memory": ("memory", "limit"),
    "cpu-time": ("cores", "counter"),
}
METRICS = {CPU_BURSTS: ("cores", "burst")} | {
    metric.name.lower(): _ROLES[metric.quantity] for metric in load_metrics() if metric.quantity in _ROLES
}
"""The resource and role of each exporter metric. Other series are recognised by the words in their names."""
_EXPORTER_METRIC_PATTERN = re.compile(
    r"(node|kubelet|kube|container|go|process|etcd_(mvcc|server|disk|network|debugging))_\w+"
)
_RESOURCE_KEYWORDS = {
    "memory": {"memory", "mem", "ram", "rss"},
    "cores": {"cpu", "cpus", "cores", "millicores"},
    "storage": {"disk", "disks", "storage", "volume", "volumes", "pvc", "filesystem", "fs", "space"},
}
_ROLE_KEYWORDS = {
    "used": {"used", "usage"},
    "free": {"free", "avail", "available"},
    "limit": {"limit", "limits", "capacity", "quota", "total"},
}
_NON_USAGE_KEYWORDS = {
    "request",
    "requests",
    "requested",
    "inodes",
    "iops",
    "io",
    "read",
    "written",
    "network",
    "latency",
    "idle",
    "swap",
}
_GENERIC_WORDS = {"", "value", "size", "data", "bytes", "gb", "gib", "mb", "mib", "tb", "tib", "percent"}
_GENERIC_WORDS = _GENERIC_WORDS.union(*_RESOURCE_KEYWORDS.values(), *_ROLE_KEYWORDS.values())
_NODE_LABELS = ("node", "nodename", "machine", "host", "hostname", "instance")
# Labels whose values are not searched for component names or keywords.
_CONTEXT_LABELS = {
    "job",
    "namespace",
    "service",
    "endpoint",
    "prometheus",
    "prometheus_replica",
    "prometheus-replica",
    "__replica__",
    "device",
    "fstype",
    "mountpoint",
    "image",
    "id",
}
_VAULT_POD_PATTERN = re.compile(r"(.*-)?(vault|openbao)-\d+")
_REPLICA_SUFFIX_PATTERN = re.compile(r"-(\d+|[a-z0-9]{8,10}-[a-z0-9]{5})(?![a-z0-9])")
# Removed from a pod name to get its workload's: nothing, a StatefulSet ordinal or DaemonSet suffix, or a
# Deployment's ReplicaSet hash and suffix.
_POD_SUFFIX_PATTERNS = (
    r"$",
    r"-(\d+|[a-z0-9]{5})$",
    r"-((?=[a-z]*\d)[a-z0-9]{1,10}|[^aeiou-]{5,10})-[a-z0-9]{5}$",
)


class UnusableSeriesError(ValueError):
    """A series that cannot be used; the message is the reason."""


class MeasurementTarget(NamedTuple):
    """A measured resource. `part` is a volume of the spec or a mount point, and `claim` a PersistentVolumeClaim."""

    subject: str
    resource: str
    part: str = ""
    claim: str = ""


class SeriesMatch(NamedTuple):
    """A series' target, its role (used, free, limit, size, counter or burst), and its pod if it measures only one."""

    target: MeasurementTarget
    role: str
    pod: str = ""


class SeriesMatcher:
    """Matches series to the machines, workloads and etcd of one topology."""

    def __init__(self, topology: Topology) -> None:
        self._etcd = next((group for group in topology.raft_groups if group.engine == "etcd"), None)
        self._workloads = {_slugify(w.name): w for w in topology.all_workloads}
        self._vault_names = [_slugify(w.name) for w in topology.all_workloads if w.role == "vault"]
        self._chains_by_pod = {
            replica.pod: workload
            for workload in topology.workloads
            if workload.is_blockchain
            for replica in list_replicas(topology, workload)
        }
        self._machines = {
            _slugify(name): m
            for m in topology.machines
            for name in (*m.other_addresses, m.address, m.name)
            if name
        }
        self._components: dict[str, Component] = {**self._machines, **self._workloads}
        if self._etcd:
            self._components |= dict.fromkeys(("etcd", self._etcd.name), self._etcd)

    def match(self, series: Series) -> SeriesMatch:
        """Return the target and role of a series, or raise `UnusableSeriesError`."""
        metric = series.name.lower()
        labels = series.labels
        is_other_exporter_metric = metric not in METRICS and _EXPORTER_METRIC_PATTERN.fullmatch(metric)
        if is_other_exporter_metric and "used" not in metric.split("_"):
            raise UnusableSeriesError("this metric is not a measure of CPU, memory or storage use")
        legend = _build_legend(series)
        claim = labels.get("persistentvolumeclaim", "")
        component = self.find_component(series)
        name = component.name if component else "/".join(filter(None, (labels.get("namespace"), claim)))
        if metric in METRICS:
            resource, role = METRICS[metric]
        else:
            words = _list_words_without_names(legend, labels, name)
            file_words = set(_slugify(Path(series.file).stem).split("-"))
            role = _infer_role(series, words, file_words)
            resource = _infer_resource(series, component, words, file_words)
        if series.unit not in ("", "share", "cores" if resource == "cores" else "bytes"):
            raise UnusableSeriesError(f"{resource} cannot be measured in {series.unit}")
        if isinstance(component, RaftGroup) and resource != "storage":
            raise UnusableSeriesError("only the database size of etcd is forecast")
        if not isinstance(component, Workload):
            return SeriesMatch(MeasurementTarget(name, resource, labels.get("mountpoint", "")), role)
        pod = self.find_pod(series, name)
        if resource != "storage":
            return SeriesMatch(MeasurementTarget(name, resource), role, pod)
        volumes = {_slugify(volume.name): volume.name for volume in component.claims}
        first_volume = next(iter(volumes.values()), "data")
        part = volumes.get(_find_longest_phrase(legend, volumes), first_volume)
        return SeriesMatch(MeasurementTarget(name, resource, part, claim or pod), role)

    @staticmethod
    def find_pod(series: Series, workload: str) -> str:
        """Return the one pod of a workload that a series measures, or an empty string."""
        return series.labels.get("pod") or _find_pod_name(_build_legend(series), _slugify(workload))

    def find_component(self, series: Series) -> Component | None:
        """Return the measured component; None for a volume that belongs to no workload of the spec."""
        legend, stem = _build_legend(series), _slugify(Path(series.file).stem)
        labels = series.labels
        if self._etcd and series.name.lower().startswith(("etcd_", "apiserver_storage_")):
            return self._etcd
        namespace = labels.get("namespace", "")
        if claim := labels.get("persistentvolumeclaim"):
            workload = self._find_workload(_list_phrases(_slugify(claim)), namespace)
            return workload or self._find_workload_by_role(claim, namespace)
        # node_exporter's series carry the exporter's own pod label.
        is_node_metric = series.name.lower().startswith(("node_", "node ")) and ":" not in series.name
        if (pod := labels.get("pod")) and not is_node_metric and "node-exporter" not in pod:
            names = (re.sub(suffix, "", _slugify(pod)) for suffix in _POD_SUFFIX_PATTERNS)
            workload = self._find_workload(names, namespace) or self._find_workload_by_role(pod, namespace)
            if workload is None:
                raise UnusableSeriesError("the pod belongs to no workload of the spec")
            return workload
        file_and_job_words = (*stem.split("-"), *_slugify(labels.get("job", "")).split("-"))
        if self._etcd and "etcd" in file_and_job_words and not is_node_metric:
            return self._workloads.get(_find_longest_phrase(legend, self._workloads), self._etcd)
        for key in ("workload", "application", "component"):
            if _slugify(labels.get(key, "")) in self._components:
                return self._components[_slugify(labels[key])]
        if is_node_metric and set(legend.split("-")) <= _GENERIC_WORDS | {"node"}:
            return self._find_machine_by_path(Path(series.file))
        candidates: Mapping[str, Component] = self._machines if is_node_metric else self._components
        distinctive_words = [word for word in legend.split("-") if word not in _GENERIC_WORDS]
        name = _find_longest_phrase(legend if distinctive_words else f"{legend}-{stem}", candidates)
        if name and not _is_inside_another_name(candidates[name], " ".join([series.name, *labels.values()])):
            return candidates[name]
        suggestions = suggest_names("-".join(distinctive_words), candidates)
        raise UnusableSeriesError(
            "it names no machine or workload of the spec"
            + (f" (did you mean {suggestions[0]!r}?)" if suggestions else "")
        )

    def _find_machine_by_path(self, file: Path) -> Machine:
        for text in (file.stem, file.absolute().parent.name):
            if name := _find_longest_phrase(_slugify(text), self._machines):
                return self._machines[name]
        example = next((machine.name for machine in self._machines.values()), "worker-1")
        raise UnusableSeriesError(
            f"it names no node; put the node's name in the file or folder name, as in '{example} {file.name}'"
        )

    def _find_workload_by_role(self, pod_or_claim: str, namespace: str) -> Workload | None:
        """Return Vault or a blockchain workload, whose StatefulSets are not named exactly like the workload."""
        if _VAULT_POD_PATTERN.fullmatch(pod_or_claim):
            return self._find_workload(self._vault_names, namespace)
        chain = self._chains_by_pod.get(pod_or_claim)
        # The history may have pods of replicas that are gone, such as solana-1-0.
        name = _slugify(chain.name) if chain else re.sub(r"-\d+-0$", "", pod_or_claim)
        workload = self._find_workload([name], namespace)
        return workload if workload and workload.is_blockchain else None

    def _find_workload(self, names: Iterable[str], namespace: str) -> Workload | None:
        for name in names:
            for spelling in (f"{namespace}-{name}", f"{name}-{namespace}", name):
                workload = self._workloads.get(spelling)
                if workload and (not namespace or workload.namespace in (namespace, "default")):
                    return workload
        return None


def _build_legend(series: Series) -> str:
    """Return a slug of the name and of the labels that may name a component or a resource."""
    labels = series.labels.items()
    values = [value for name, value in labels if name not in _CONTEXT_LABELS and not is_cluster_label(name)]
    return _slugify(" ".join([series.name, *values]))


def _list_words_without_names(legend: str, labels: Mapping[str, str], component_name: str) -> set[str]:
    """Remove object names from a legend, so that a pod called `memory-cache` does not suggest a resource."""
    names = [labels.get(key, "") for key in ("persistentvolumeclaim", "pod", "container", *_NODE_LABELS)]
    text = f"-{legend}-"
    for name in (*names, component_name):
        text = text.replace(f"-{_slugify(name)}-", "-")
    return set(text.split("-"))


def _infer_role(series: Series, words: set[str], file_words: set[str]) -> str:
    """Return the role that the words of a legend suggest. The file name can only suggest a free amount."""
    if words & _NON_USAGE_KEYWORDS:
        raise UnusableSeriesError("this metric is not a measure of CPU, memory or storage use")
    role_words = words & set().union(*_ROLE_KEYWORDS.values())
    if "size" in words and role_words <= {"total"}:
        return "size"
    for role, keywords in _ROLE_KEYWORDS.items():
        if keywords & words:
            is_recording_rule = ":" in series.name  # Its name keeps the "_total" of a counter.
            return "used" if role == "limit" and is_recording_rule else role
    return "free" if file_words & _ROLE_KEYWORDS["free"] else "used"


def _infer_resource(
    series: Series, component: Component | None, words: set[str], file_words: set[str]
) -> str:
    """Return the resource that the labels, legend, unit, file name or magnitude suggest, in that order."""
    if {"persistentvolumeclaim", "mountpoint"} & set(series.labels):
        return "storage"
    for tokens in (words, {series.unit}, file_words):
        matching_resources = [
            resource for resource, keywords in _RESOURCE_KEYWORDS.items() if keywords & tokens
        ]
        if len(matching_resources) == 1:
            return matching_resources[0]
    if isinstance(component, RaftGroup) or "size" in words:
        return "storage"
    # A workload cannot use more memory than a large multiple of its request.
    if isinstance(component, Workload) and component.claims:
        if series.values.max() > 4 * component.memory * component.replicas > 0:
            return "storage"
    elif isinstance(component, Machine) and series.values.max() > component.memory > 0:
        return "storage"
    raise UnusableSeriesError(
        "the resource is unclear; put cpu, memory or disk in the column name or the file name"
    )


def _find_pod_name(legend: str, workload: str) -> str:
    """Return the first pod of a workload that a legend names, or an empty string."""
    start = legend.find(workload)
    while start >= 0:
        if suffix := _REPLICA_SUFFIX_PATTERN.match(legend, start + len(workload)):
            return workload + suffix[0] if re.search(r"\d", suffix[0]) else ""
        start = legend.find(workload, start + 1)
    return ""


def _is_inside_another_name(component: Component, text: str) -> bool:
    """Return whether a workload's name occurs only within longer names, as ``web`` does in ``web-admin``."""
    if not isinstance(component, Workload):
        return False
    expected_words = (
        _GENERIC_WORDS | set(component.name.split("-")) | {volume.name for volume in component.claims}
    )
    names = [name for name in re.findall(r"[a-z0-9-]+", text.lower()) if component.name in name]
    real_word_pattern = re.compile(r"(?=.*[aeiou])[a-z]+")  # generated pod suffixes have no vowels
    return bool(names) and all(
        any(map(real_word_pattern.fullmatch, set(name.split("-")) - expected_words)) for name in names
    )


def _slugify(text: str) -> str:
    return re.sub(r"[^a-z0-9]+", "-", text[:600].lower()).strip("-")


def _list_phrases(slug: str) -> list[str]:
    """Return the runs of up to 12 consecutive words in a slug, longest first."""
    words = slug.split("-")
    phrases = (
        "-".join(words[start:end])
        for start in range(len(words))
        for end in range(start + 1, min(start + 12, len(words)) + 1)
    )
    return sorted(dict.fromkeys(phrases), key=len, reverse=True)


def _find_longest_phrase(slug: str, known_names: Mapping[str, object]) -> str:
    return next((phrase for phrase in _list_phrases(slug) if phrase in known_names), "")
