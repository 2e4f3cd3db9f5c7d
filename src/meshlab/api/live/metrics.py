"""Read the recent metrics of a running cluster's workloads for triage."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING

from meshlab.api.live.usage import find_server
from meshlab.importers.snapshot import Snapshot
from meshlab.incident.collect.collectors.interface import ArtifactNotFoundError
from meshlab.incident.collect.collectors.prometheus import PERFORMANCE_QUERIES, fetch_series
from meshlab.prometheus.client import Prometheus
from meshlab.prometheus.services import find_services
from meshlab.prometheus.transport import PrometheusError

if TYPE_CHECKING:
    from meshlab.provision.state.connections import Connections

HISTORY_S = 7200.0
POINTS = 240
SCRAPE_POINTS = 480
"""Each scrape of a replica, so that its outage is timed as well as the samples allow."""


def fetch_metrics(
    snapshot: Snapshot, connections: Connections, server: Prometheus, timeout_s: float
) -> Iterator[tuple[str, bytes]]:
    """Yield the path and content of each response. Yield nothing if no server is named and the cluster has none.

    Raises
    ------
    MeshlabError
        No server has this cluster's metrics, or a query failed. The other queries are still tried.
    """
    if not server.address and not find_services(record.data for record in snapshot.get_records("Service")):
        return
    now = time.time()
    api = None if server.url else connections.kubernetes
    client = find_server(snapshot, api, server, now, time.monotonic() + timeout_s)
    errors = []
    for name, query in PERFORMANCE_QUERIES.items():
        points = SCRAPE_POINTS if name in ("chain_nodes", "up") else POINTS
        try:
            with suppress(ArtifactNotFoundError):
                content = b"".join(fetch_series(client, (now - HISTORY_S, now), query, points))
                yield f"prometheus/{name}.json", content
        except PrometheusError as error:
            errors.append(error)
    if errors:
        raise errors[0]
