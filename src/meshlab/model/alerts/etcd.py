"""The alerts on etcd's members."""

from collections.abc import Iterator, Sequence

from meshlab.base.units import humanize_duration
from meshlab.model.alerts.rules import (
    CLUSTER_LABEL,
    CONTROL_PLANE_TURN_S,
    MINUTE_S,
    OUTAGE_S,
    TRIAGE,
    Rule,
    build_alert,
    format_job,
    format_selector,
    get_metric_name,
)
from meshlab.model.components import Machine
from meshlab.model.topology import Topology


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
