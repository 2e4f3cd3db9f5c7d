"""The alerts on forks that a chain's client lacks."""

import re
from collections.abc import Iterator
from datetime import UTC

from meshlab.model.alerts.rules import (
    DAY_S,
    MINUTE_S,
    Rule,
    build_alert,
)
from meshlab.model.chains.replicas import NAMESPACE
from meshlab.model.tables.fork_readiness import RELEASE_DUE_DAYS, assess_workloads
from meshlab.model.topology import Topology


def iter_fork_rules(topology: Topology) -> Iterator[Rule]:
    for workload, readiness in assess_workloads(topology):
        if readiness.missed and workload.machines:
            fork = readiness.missed[0].fork
            yield build_alert(
                "MeshlabForkApproaching",
                expr=f"vector({fork.time.replace(tzinfo=UTC).timestamp():.0f}) - time() < {RELEASE_DUE_DAYS * DAY_S}",
                for_s=MINUTE_S,
                summary=f"{readiness.client} {readiness.release} of {workload.name} lacks {{{{ $labels.fork }}}}",
                description=f"From {fork.when}, it cannot follow its chain. Set `{readiness.key}` to a later"
                " release, and apply.",
                command="meshlab review cluster.yaml",
                workload=workload.name,
                namespace=NAMESPACE,
                fork=re.sub(r"[{}]", "", fork.name),  # Prometheus expands templates in label values.
                client=readiness.client,
            )
