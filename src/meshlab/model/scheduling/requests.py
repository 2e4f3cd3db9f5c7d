"""The effective resource requests of a Kubernetes pod spec."""

from collections.abc import Mapping
from typing import Any

from meshlab.base.units import parse_kubernetes_quantity


def pod_requests(spec: Mapping[str, Any]) -> dict[str, float]:
    """Return what kube-scheduler reserves for a pod, in cores and bytes, by Kubernetes resource name.

    Containers and sidecars add up. An init container runs beside the sidecars declared before it, and the peak
    counts. A limit stands in for a missing request, pod-level requests take precedence, and overhead is added.

    Raises
    ------
    ValueError
        A quantity is invalid.

    Examples
    --------
    >>> pod_requests({"containers": [{"resources": {"limits": {"cpu": "500m"}}}], "overhead": {"cpu": "250m"}})
    {'cpu': 0.75}
    """
    container_total: dict[str, float] = {}
    init_peaks = []
    for container in spec.get("initContainers") or ():
        init_peaks.append(_add(container_total, _get_container_requests(container)))
        if container.get("restartPolicy") == "Always":
            container_total = init_peaks[-1]
    for container in spec.get("containers") or ():
        container_total = _add(container_total, _get_container_requests(container))
    for peak in init_peaks:
        container_total = container_total | {
            name: max(amount, container_total.get(name, 0.0)) for name, amount in peak.items()
        }
    pod_resources = spec.get("resources") or {}
    total = (
        _parse_amounts(pod_resources.get("limits"))
        | container_total
        | _parse_amounts(pod_resources.get("requests"))
    )
    return _add(total, _parse_amounts(spec.get("overhead")))


def _get_container_requests(container: Mapping[str, Any]) -> dict[str, float]:
    resources = container.get("resources") or {}
    return _parse_amounts(resources.get("limits")) | _parse_amounts(resources.get("requests"))


def _parse_amounts(quantities: Mapping[str, Any] | None) -> dict[str, float]:
    amounts = {}
    for name, text in (quantities or {}).items():
        amount = 0.0 if text is None else parse_kubernetes_quantity(text)
        if amount is None or amount < 0:
            raise ValueError(f"invalid quantity {str(text)[:80]!r} for {name}")
        amounts[name] = amount
    return amounts


def _add(a: dict[str, float], b: dict[str, float]) -> dict[str, float]:
    return {name: round(a.get(name, 0.0) + b.get(name, 0.0), 9) for name in a | b}
