"""The alerts on the free space of the chains' volumes."""

from collections.abc import Iterator, Sequence

from meshlab.model.alerts.chains import get_replica_labels, has_metrics
from meshlab.model.alerts.rules import (
    ABOUT_POD,
    CLUSTER_LABEL,
    DAY_S,
    MINUTE_S,
    MISSING_METRIC_S,
    Rule,
    build_alert,
    format_selector,
    get_metric_name,
)
from meshlab.model.chains.replicas import NAMESPACE, ChainReplica
from meshlab.model.tables.loading import load_prices
from meshlab.model.tables.metrics import MIN_FREE_FRACTION
from meshlab.model.topology import Topology

_GROWTH_WINDOW_S = 3 * DAY_S
"""It spans several compactions of a chain's database."""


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
