"""The alerts on sites that Prometheus no longer reaches."""

import json
from collections import Counter
from collections.abc import Iterator, Sequence

from meshlab.model.alerts.chains import get_turn_s
from meshlab.model.alerts.rules import (
    CLUSTER_LABEL,
    CONTROL_PLANE_TURN_S,
    OUTAGE_S,
    TRIAGE,
    Rule,
    build_alert,
    format_job,
    format_selector,
)
from meshlab.model.chains.replicas import ChainReplica
from meshlab.model.components import Machine
from meshlab.model.topology import Topology


def iter_site_rules(
    topology: Topology, replicas: Sequence[ChainReplica], etcd: Sequence[Machine]
) -> Iterator[Rule]:
    """Yield an alert for each site whose targets have all stopped answering while others still do."""
    targets = [
        (topology.machine(replica.machine), topology.platform.get_service(replica.workload).name)
        for replica in replicas
    ]
    targets += [(member, format_job("etcd")) for member in etcd]
    sites = sorted({machine.site for machine, _ in targets})
    cluster = {CLUSTER_LABEL: topology.name}
    if len(sites) < 2:
        return
    for site in sites:
        nodes = sorted({machine.name.replace(".", "[.]") for machine, _ in targets if machine.site == site})
        inside = "up" + format_selector(cluster, f"node=~{json.dumps('|'.join(nodes))}")
        # Only if a service has two members there is one of them up throughout a rollout.
        is_redundant = max(Counter(name for machine, name in targets if machine.site == site).values()) > 1
        turn_s = max([CONTROL_PLANE_TURN_S, *(get_turn_s(replica.role) for replica in replicas)])
        yield build_alert(
            "MeshlabSiteCutOff",
            expr=f"absent({inside} == 1) and on () max_over_time({inside}[7d]) == 1"
            f" and on () up{format_selector(cluster)} == 1",
            for_s=OUTAGE_S if is_redundant else turn_s,
            summary=f"Prometheus reaches nothing in {site}",
            description="The site is down, or the link between it and Prometheus has failed.",
            command=TRIAGE,
            severity="critical",
            site=site,
        )
