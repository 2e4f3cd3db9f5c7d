"""Collect evidence for the triage of a running cluster: a snapshot, and the logs of failing objects."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Literal, NamedTuple
from urllib.parse import quote

from meshlab.api.live.capture.cluster import open_connections
from meshlab.api.live.capture.parallel import ParallelReads, Progress
from meshlab.api.live.usage import find_server
from meshlab.importers.from_snapshot import topology_of
from meshlab.importers.snapshot import Record, Snapshot
from meshlab.importers.snapshot.storage import save_snapshot
from meshlab.incident.collect.collectors.interface import ArtifactNotFoundError
from meshlab.incident.collect.collectors.prometheus import PERFORMANCE_QUERIES, fetch_series
from meshlab.incident.collect.files.names import sanitize_path
from meshlab.incident.detect.coverage import LOG_KIND, METRICS_KIND
from meshlab.incident.graph.alerts import read_alert
from meshlab.incident.graph.needed_logs import ContainerLog, MachineLog, list_needed_logs
from meshlab.model import LiveError, Machine, Topology
from meshlab.model.profiles.deployment import CHAIN_NAMESPACE
from meshlab.prometheus.client import Prometheus
from meshlab.prometheus.services import find_services
from meshlab.prometheus.transport import PrometheusError

if TYPE_CHECKING:
    from meshlab.api.live.binding import Binding
    from meshlab.provision.state.connections import Connections

TAIL_LINES = 500
CHAIN_TAIL_LINES = 10_000
"""A stalled java-tron logs hundreds of lines a minute after its last block."""
MAX_LOG_BYTES = 2 << 20
HISTORY_S = 7200.0
POINTS = 240
SCRAPE_POINTS = 480
"""Each scrape of a replica, so that its outage is timed as well as the samples allow."""


class _LogRead(NamedTuple):
    """One request. `fetch` returns the content of each file by its path in a support bundle."""

    description: str
    fetch: Callable[[], dict[str, bytes]]


def save_evidence(
    topology: Topology,
    binding: Binding,
    folder: Path,
    timeout_s: float,
    progress: Progress | None = None,
    *,
    about: str | None = None,
    alert: Path | str | None = None,
    prometheus: str | Prometheus | Literal[False] | None = None,
) -> Path:
    """Write a snapshot and the logs that can explain it into a new `folder`, and return that.

    A topology without machines is completed from the Nodes, or from the talosconfig if the API server is down.
    The logs of `about`, or of the subject of the `alert` file, are read first. Metrics come from `prometheus`,
    by default the one in the cluster; False skips them.

    Raises
    ------
    LiveError
        No system could be read.
    """
    symptom = None if alert is None else read_alert(Path(alert).expanduser())
    server = Prometheus.coerce(prometheus or "")
    if not topology.machines and binding.systems != ("kubernetes",):
        topology = _discover_machines(topology, binding, timeout_s)
    snapshot = binding.snapshot(topology, timeout=timeout_s, progress=progress)
    if not any(read.complete for read in snapshot.reads):
        reason = next(
            (read.detail for read in snapshot.reads if read.outcome != "absent"), "nothing is bound"
        )
        hint = (
            "if the API server is down, pass a talosconfig, or run triage on the output of `talosctl support`"
        )
        raise LiveError(f"cannot read the cluster with {binding.description}: {reason} - {hint}")

    files: dict[str, bytes] = {}

    def run(read: _LogRead) -> list[Record]:
        files.update({name: content[-MAX_LOG_BYTES:] for name, content in read.fetch().items()})
        return []

    def read_metrics() -> list[Record]:
        files.update(fetch_metrics(snapshot, connections, server, timeout_s))
        return []

    with open_connections(binding.target, topology.name, timeout_s) as connections:
        reads = ParallelReads(timeout_s)
        for read in _plan_reads(
            list_needed_logs(snapshot, topology, about, symptom), snapshot, topology, connections
        ):
            reads.start(LOG_KIND, read.description, partial(run, read))
        if prometheus is not False:
            reads.start(METRICS_KIND, "Prometheus", read_metrics)
        failed_reads = [
            read for result in reads.finish(progress) for read in result.reads if not read.complete
        ]
    folder.mkdir(mode=0o700, parents=True)
    for name, content in dict(files).items():
        if content.strip():
            path = folder / sanitize_path(name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
    complete = Snapshot(snapshot, [*snapshot.reads, *failed_reads], snapshot.name, snapshot.source_notes)
    save_snapshot(complete, folder / "snapshot.zip")
    return folder


def _discover_machines(topology: Topology, binding: Binding, timeout_s: float) -> Topology:
    nodes = binding.snapshot(topology, timeout=timeout_s, kinds=("Node",), systems=("kubernetes",))
    if nodes.get_records("Node"):
        return topology_of(nodes)
    talosconfig = binding.target.clients.talos if binding.target.clients else None
    if talosconfig is None or talosconfig.through_omni:
        return topology
    addresses = dict.fromkeys(talosconfig.nodes or map(_strip_port, talosconfig.endpoints))
    machines = (Machine(name=host, role="control-plane", site="", address=host) for host in addresses)
    return Topology(topology.name, tuple(machines))


def _strip_port(endpoint: str) -> str:
    if endpoint.startswith("["):
        return endpoint[1:].partition("]")[0]
    return endpoint.partition(":")[0] if endpoint.count(":") == 1 else endpoint


def _plan_reads(
    logs: list[ContainerLog | MachineLog], snapshot: Snapshot, topology: Topology, connections: Connections
) -> Iterator[_LogRead]:
    responding = {service.node for service in snapshot.get_records("TalosService")}
    machines = {machine.name: machine for machine in topology.machines if machine.name in responding}
    for log in logs:
        if isinstance(log, ContainerLog):
            yield _LogRead(f"{log.namespace}/{log.pod}", partial(_fetch_container_log, connections, log))
        elif log.machine in machines:
            fetch = partial(_fetch_machine_log, connections, machines[log.machine], log)
            yield _LogRead(f"{log.program} on {log.machine}", fetch)


def _fetch_container_log(connections: Connections, log: ContainerLog) -> dict[str, bytes]:
    lines = CHAIN_TAIL_LINES if log.namespace == CHAIN_NAMESPACE else TAIL_LINES
    query = {"container": log.container, "timestamps": "true", "tailLines": str(lines)}
    if log.previous:
        query["previous"] = "true"
    path = f"/api/v1/namespaces/{quote(log.namespace, safe='')}/pods/{quote(log.pod, safe='')}/log"
    text = connections.kubernetes.text("GET", path, query=query)
    if text.startswith("unable to retrieve container logs"):  # The kubelet sends this with status 200.
        raise LiveError("the container was removed before its log was read")
    name = "previous" if log.previous else "current"
    file = f"namespaces/{log.namespace}/v1/pod/{log.pod}/{log.container}/{name}.log"
    return {file: text.encode(errors="replace")}


def _fetch_machine_log(connections: Connections, machine: Machine, log: MachineLog) -> dict[str, bytes]:
    with connections.talos(machine.address) as client:
        if log.program == "kernel":
            return {f"{machine.name}/dmesg.log": b"".join(client.read_dmesg())}
        if not log.is_static_pod:
            content = b"".join(client.read_log(log.program, tail=TAIL_LINES))
            return {f"{machine.name}/service-logs/{log.program}.log": content}
        files = {}
        for container in client.pod_containers():
            if container.name == log.program and container.pod_id.startswith("kube-system/"):
                suffix = "" if container.pid else "-exited"
                name = f"{machine.name}/kubernetes-logs/kube-system/{log.program}{suffix}.log"
                files[name] = b"".join(client.read_container_log(container.id))
        return files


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
