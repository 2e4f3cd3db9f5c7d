"""Scheduling constraints of a workload: label selectors, taints, affinity, topology spread and disruption budgets."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Literal, NamedTuple

Labels = tuple[tuple[str, str], ...]
"""Key and value pairs, sorted by key."""
VolumeType = Literal["local", "zonal", "attached", "network"]
ContainerType = Literal["app", "init", "sidecar", "pod"]
RequestRuleType = Literal["container-range", "pod-range", "quota", "autoscaler", "keep", "no-patch"]

TOPOLOGY_KEYS = {
    "node": "kubernetes.io/hostname",
    "host": "meshlab.io/host",
    "zone": "topology.kubernetes.io/zone",
    "site": "topology.kubernetes.io/region",
}
"""The node label that each short topology name stands for."""
EFFECTS = ("NoSchedule", "PreferNoSchedule", "NoExecute")

_LABEL_KEY_PATTERN = r"[A-Za-z0-9][\w./-]*"
_LABEL_VALUE_PATTERN = r"[\w.-]*"
_REQUIREMENT_PATTERN = re.compile(
    rf"!\s*(?P<absent>{_LABEL_KEY_PATTERN})|(?P<key>{_LABEL_KEY_PATTERN})(?:\s*(?P<sign>==|=|!=|>|<)\s*(?P<value>{_LABEL_VALUE_PATTERN})"
    r"|\s+(?P<set>in|notin)\s*\((?P<values>[\w.,\s-]*)\))?",
    re.ASCII,
)
_TAINT_PATTERN = re.compile(
    rf"(\*|{_LABEL_KEY_PATTERN})(?:=({_LABEL_VALUE_PATTERN}))?(?::({'|'.join(EFFECTS)}))?", re.ASCII
)
_OPERATORS = {"=": "In", "==": "In", "in": "In", "!=": "NotIn", "notin": "NotIn", ">": "Gt", "<": "Lt"}
_INTEGER_PATTERN = re.compile(r"-?\d{1,19}")
_MAX_SELECTOR_LENGTH = 50_000


@dataclass(frozen=True)
class PodAffinity:
    """A pod affinity or anti-affinity term.

    `topology` is a node label or a key of `TOPOLOGY_KEYS`. An empty `selector` selects the workload's own pods and
    ``*`` all pods. Empty `namespaces` means the workload's namespace, and ``*`` all namespaces.
    """

    topology: str
    selector: str = ""
    namespaces: tuple[str, ...] = ()
    required: bool = True


@dataclass(frozen=True)
class TopologySpread:
    """A topology spread constraint; `required` is ``DoNotSchedule``. See `PodAffinity` for the first two fields."""

    topology: str
    selector: str = ""
    max_skew: int = 1
    min_domains: int = 1
    required: bool = True
    honor_node_affinity: bool = True
    honor_taints: bool = False


@dataclass(frozen=True)
class DisruptionBudget:
    """A PodDisruptionBudget. One field is set, to a number of pods or a percentage such as ``"50%"``.

    The workloads of a namespace whose budgets have the same `name` share one budget. With `evicts_unhealthy`, a pod
    that is not Ready can always be evicted. `blocked` says why Kubernetes allows no disruption, whatever the limit.
    """

    min_available: int | str | None = None
    max_unavailable: int | str | None = None
    name: str = ""
    evicts_unhealthy: bool = False
    blocked: str = ""

    @property
    def is_relative(self) -> bool:
        """Whether Kubernetes needs the scale of the pods' controllers to evaluate the limit."""
        return not isinstance(self.min_available, int)

    def count_allowed_evictions(self, replicas: int, healthy: int | None = None) -> int:
        """Return how many pods may be evicted while `healthy` (default: all) of `replicas` are ready.

        Examples
        --------
        >>> DisruptionBudget(min_available="50%").count_allowed_evictions(3)
        1
        """
        if self.blocked:
            return 0
        return max(0, (replicas if healthy is None else healthy) - self.count_desired_pods(replicas))

    def count_desired_pods(self, replicas: int) -> int:
        """Return how many of `replicas` pods must stay ready."""

        def to_pod_count(value: int | str) -> int:
            # -(-a // b) rounds up, as Kubernetes does for percentages.
            return value if isinstance(value, int) else -(-int(value.rstrip("%")) * replicas // 100)

        if self.max_unavailable is None:
            return to_pod_count(self.min_available or 0)
        return max(0, replicas - to_pod_count(self.max_unavailable))


@dataclass(frozen=True)
class Volume:
    """A persistent volume of `size` bytes: one per pod, or one for all pods if `shared`.

    A ``local`` volume ties its pod to a node. An ``attached`` one can move to any node, and a ``zonal`` one within
    its zone, but only after the old node has released it. Any node can mount a ``network`` volume at any time.
    `driver` selects a platform profile, and `replicas` overrides the number of copies that it keeps.
    """

    name: str
    size: float = 0.0
    type: VolumeType = "local"
    shared: bool = False
    driver: str = ""
    replicas: int = 0
    medium: str = ""
    """The EBS volume type, if it is known."""


@dataclass(frozen=True)
class Container:
    """The requests and limits of one container after admission, in cores and bytes; 0 if it has none.

    An entry of type ``pod`` holds the pod-level resources. An `injected` container is not in the pod template.
    """

    name: str
    cores: float = 0.0
    memory: float = 0.0
    cpu_limit: float = 0.0
    memory_limit: float = 0.0
    type: ContainerType = "app"
    injected: bool = False
    oom_killed: bool = False

    def get_limit(self, resource: str) -> float:
        """Return the limit on ``cores`` or ``memory``."""
        return self.cpu_limit if resource == "cores" else self.memory_limit


@dataclass(frozen=True)
class RequestRule:
    """A restriction on changing a workload's requests. Resource names and quantities are those of Kubernetes.

    The ranges come from a LimitRange. An ``autoscaler`` scales on the request of `resource`, if it names one.
    ``keep`` rules out any change. With ``no-patch``, a patch of the controller would not replace the pods.
    """

    type: RequestRuleType
    source: str
    resource: str = ""
    container: str = ""
    min: str = ""
    max: str = ""
    max_ratio: str = ""
    used: str = ""
    surge: bool = False
    """Whether a rollout cannot delete a pod before it has created a new one."""


@dataclass(frozen=True)
class Webhook:
    """The pods that a fail-closed admission webhook checks. Empty `namespaces` and `selector` mean all."""

    namespaces: tuple[str, ...] = ()
    except_namespaces: tuple[str, ...] = ()
    selector: str = ""

    def applies_to(self, namespace: str, labels: Mapping[str, str]) -> bool:
        if namespace in self.except_namespaces or (self.namespaces and namespace not in self.namespaces):
            return False
        return matches_selector(self.selector, labels)


class Requirement(NamedTuple):
    """One requirement of a label selector, with the operator names of the Kubernetes API."""

    key: str
    operator: str
    values: tuple[str, ...] = ()

    def matches(self, labels: Mapping[str, str]) -> bool:
        """Return whether the labels satisfy this requirement."""
        value = labels.get(self.key)
        if self.operator in ("In", "NotIn"):
            return (value in self.values) == (self.operator == "In")
        if self.operator in ("Exists", "DoesNotExist"):
            return (value is not None) == (self.operator == "Exists")
        if value is None or not _INTEGER_PATTERN.fullmatch(value):
            return False
        bound = int(self.values[0])
        return int(value) > bound if self.operator == "Gt" else int(value) < bound


@lru_cache(maxsize=8192)
def parse_selector(text: str) -> tuple[Requirement, ...]:
    """Parse a selector in the syntax of ``kubectl --selector``; raise ValueError if it is invalid."""
    if text.strip() in ("", "*"):
        return ()
    if len(text) > _MAX_SELECTOR_LENGTH:
        raise ValueError(f"a label selector cannot exceed {_MAX_SELECTOR_LENGTH:,} characters")
    requirements = []
    for part in re.findall(r"(?:^|,)((?:[^,(]|\([^)]*\)?)*)", text):  # Split at commas outside parentheses.
        match = _REQUIREMENT_PATTERN.fullmatch(part.strip())
        if not match or (match["sign"] in ("<", ">") and not _INTEGER_PATTERN.fullmatch(match["value"])):
            raise ValueError(
                f"{text[:80]!r} is not a label selector such as 'disk=ssd, tier in (a, b), !spot'"
            )
        if operator := match["sign"] or match["set"]:
            values = (match["value"] or match["values"] or "").split(",")
            requirements.append(
                Requirement(match["key"], _OPERATORS[operator], tuple(v.strip() for v in values))
            )
        elif match["key"]:
            requirements.append(Requirement(match["key"], "Exists"))
        else:
            requirements.append(Requirement(match["absent"], "DoesNotExist"))
    return tuple(requirements)


def matches_selector(selector: str, labels: Mapping[str, str]) -> bool:
    """Return whether labels match a selector.

    Examples
    --------
    >>> matches_selector("tier in (web, api), !spot", {"tier": "web"})
    True
    """
    return all(requirement.matches(labels) for requirement in parse_selector(selector))


def format_selector(selector: Mapping[str, Any]) -> str:
    """Convert a Kubernetes LabelSelector or NodeSelectorTerm to text; raise ValueError for an unknown operator."""
    templates = {
        "In": "{} in ({})",
        "NotIn": "{} notin ({})",
        "Exists": "{}",
        "DoesNotExist": "!{}",
        "Gt": "{}>{}",
        "Lt": "{}<{}",
    }
    requirements = [f"{key}={value}" for key, value in sorted((selector.get("matchLabels") or {}).items())]
    for expression in (*(selector.get("matchExpressions") or ()), *(selector.get("matchFields") or ())):
        if expression.get("operator") not in templates:
            raise ValueError(f"unknown selector operator {expression.get('operator')!r}")
        template = templates[expression["operator"]]
        values = ", ".join(map(str, expression.get("values") or ()))
        requirements.append(template.format(expression.get("key", ""), values))
    return ", ".join(requirements) or "*"


@lru_cache(maxsize=1024)
def parse_taint(text: str) -> tuple[str, str | None, str]:
    """Split a taint or toleration, ``key[=value][:effect]``; raise ValueError if it is invalid."""
    match = _TAINT_PATTERN.fullmatch(text)
    if not match:
        raise ValueError(f"{text[:80]!r} is not of the form key=value:effect (effects: {', '.join(EFFECTS)})")
    key, value, effect = match.groups()
    return key, value, effect or ""


def tolerates(tolerations: Iterable[str], taint: str) -> bool:
    """Return whether a toleration matches the taint. An omitted value or effect, or the key ``*``, matches any."""
    key, value, effect = parse_taint(taint)
    return any(
        tolerated_key in ("*", key)
        and tolerated_value in (None, value or "")
        and tolerated_effect in ("", effect)
        for tolerated_key, tolerated_value, tolerated_effect in map(parse_taint, tolerations)
    )
