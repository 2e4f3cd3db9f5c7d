"""Send requests to each chain during a drill, and count how they end.

The emulator has no kube-proxy, so this does its part. A request goes to the next replica that the Service's
EndpointSlices list as ready, as a machine with a replica last saw them. So a dead replica gets its share until the
control plane removes it. Each request starts on the machine of its replica, and opens a new connection.

Behind a proxy, the replicas that pass its health checks get the requests instead.
"""

from __future__ import annotations

import asyncio
import json
import time
from collections import Counter
from collections.abc import Coroutine, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from http import HTTPStatus
from itertools import accumulate, count
from pathlib import Path
from typing import TYPE_CHECKING, Any

from filelock import FileLock, Timeout

from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.sockets import connect_from
from meshlab.live.chains import fetch_head
from meshlab.model import MeshlabError, Topology
from meshlab.model.chains.replicas import NAMESPACE
from meshlab.model.chains.request_settings import get_caller_settings
from meshlab.model.profiles import CHAINS

if TYPE_CHECKING:
    from meshlab.emulate.cluster import EmulatedCluster
    from meshlab.emulate.kubernetes.client.informer import Informer, InformerFactory

METRIC = "meshlab_drill_requests_total"
REQUESTS_PER_SECOND = 10
"""For each chain. That measures a share, and leaves the host's CPU to the cluster."""
MAX_DURATION_S = 6 * 3600
"""The requests cease even if the drill's process hangs."""
FIRST_BACKOFF_S = 0.15
CHECKS_TO_CHANGE = 2
"""So many equal health checks in a row remove a replica from a proxy, or bring it back."""
_SYNC_TIMEOUT_S = 30.0
_LOCK_FILE = "drill.lock"
_LOCK_POLL_S = 1.0
_STATUSES = (
    HTTPStatus.OK,
    HTTPStatus.BAD_GATEWAY,
    HTTPStatus.SERVICE_UNAVAILABLE,
    HTTPStatus.GATEWAY_TIMEOUT,
)
"""An answer, a refused or broken one, no replica to ask, and no answer in time."""


@dataclass(frozen=True)
class Callers:
    """How requests are sent to one Service. `check_interval_s` is that of its proxy; None without one."""

    workload: str
    service: str
    role: str
    machines: Sequence[str]
    timeout_s: float
    retries: int
    check_interval_s: float | None


def list_callers(topology: Topology) -> list[Callers]:
    """Return the callers of each chain, as the spec describes them."""
    all_callers = []
    for service in topology.platform.chain_services:
        settings = get_caller_settings(service)
        all_callers.append(
            Callers(
                service.main.name,
                service.name,
                service.role,
                service.machines,
                timeout_s=settings.timeout_s,
                retries=settings.retries,
                check_interval_s=settings.proxy.check_interval_s if settings.proxy else None,
            )
        )
    return all_callers


def use_new_connections(topology: Topology) -> Topology:
    """Return a cluster whose callers connect as those of a drill do, so that a replay predicts the same requests."""
    for workload in topology.workloads:
        if workload.connections:
            topology = topology.with_component(replace(workload, connections="new"))
    return topology


def lock_drill(state: Path, timeout_s: float = 0.05) -> FileLock:
    """Acquire the lock that a drill holds while it records. It is released if the drill's process dies.

    The default timeout outlasts another process's call of `is_drill_recording`.

    Raises
    ------
    MeshlabError
        Another drill has the lock.
    """
    lock = FileLock(state / _LOCK_FILE, timeout=timeout_s, thread_local=False)
    try:
        lock.acquire()
    except Timeout:
        raise MeshlabError("a recording is already in progress: wait for it to finish") from None
    return lock


def is_drill_recording(state: Path, timeout_s: float = 0.05) -> bool:
    """Return whether a drill records the emulator of this state directory."""
    if not (state / _LOCK_FILE).exists():
        return False
    try:
        lock_drill(state, timeout_s).release()
    except MeshlabError:
        return True
    return False


class DrillTraffic:
    """The requests of one drill, from `start` until `stop` or the death of the drill's process."""

    def __init__(self, cluster: EmulatedCluster, all_callers: Sequence[Callers]) -> None:
        self._cluster = cluster
        self._all_callers = all_callers
        self._factories: list[InformerFactory] = []
        self._senders: list[_Sender] = []
        self._stop_requested = asyncio.Event()
        self._sending: asyncio.Task[dict[str, Any]] | None = None

    async def start(self) -> None:
        """Read the Services, and begin to send.

        Raises
        ------
        MeshlabError
            A running machine cannot read them.
        """
        # The drill's panel imports this module, and needs no extra until it is bound to an emulator.
        from meshlab.emulate.kubernetes.client.informer import InformerFactory

        machines = self._cluster.site.machines
        slices = {}
        for name in dict.fromkeys(name for callers in self._all_callers for name in callers.machines):
            if name in machines and machines[name].powered and machines[name].config:
                self._factories.append(
                    InformerFactory(self._cluster.hooks.create_admin_client(machines[name]))
                )
                slices[name] = self._factories[-1].get_informer("endpointslices", "discovery.k8s.io")
        try:
            async with asyncio.timeout(_SYNC_TIMEOUT_S):
                for informer in slices.values():
                    await informer.synced.wait()
        except TimeoutError:
            await self.stop()
            raise MeshlabError("a worker cannot reach the Kubernetes API: heal the cluster first") from None
        for callers in self._all_callers:
            own = {name: slices[name] for name in callers.machines if name in slices}
            self._senders.append(_Sender(self._cluster, callers, own))
        if self._senders:
            self._sending = asyncio.create_task(self._send_while_recorded())

    async def stop(self) -> dict[str, Any]:
        """Wait for the open requests, and return the counters as a response of Prometheus's ``query_range``."""
        self._stop_requested.set()
        return await (self._sending or self._finish())

    async def _send_while_recorded(self) -> dict[str, Any]:
        while not self._stop_requested.is_set() and is_drill_recording(self._cluster.state, timeout_s=0):
            with suppress(TimeoutError):
                await asyncio.wait_for(self._stop_requested.wait(), _LOCK_POLL_S)
        return await self._finish()

    async def _finish(self) -> dict[str, Any]:
        all_series = await asyncio.gather(*(sender.finish() for sender in self._senders))
        for factory in self._factories:
            await factory.stop()
            await factory.client.close()
        result = [series for own in all_series for series in own]
        return {"status": "success", "data": {"resultType": "matrix", "result": result}}


class _Sender:
    """Sends the requests of one Service. `slices` has the EndpointSlices as each replica's machine sees them."""

    def __init__(self, cluster: EmulatedCluster, callers: Callers, slices: dict[str, Informer]) -> None:
        self._machines = cluster.site.machines
        self._callers = callers
        self._slices = slices
        self._request = _build_request(callers.role)
        self._turns = count()
        self._start = int(time.time()) + 1
        self._counts: Counter[tuple[int, HTTPStatus]] = Counter()
        """By the second in which a request was first sent, and by how it ended."""
        self._requests: set[asyncio.Task[None]] = set()
        self._attempts: dict[asyncio.Timeout, str] = {}
        self._is_finishing = False
        self._checked = {machine for machine in slices if self._find_address(machine, machine)}
        loops: list[Coroutine[None, None, None]] = [self._send_steadily()]
        if interval_s := callers.check_interval_s:
            loops += [self._check_health(machine, interval_s) for machine in slices]
        self._loops = list(map(asyncio.create_task, loops))

    async def finish(self) -> list[dict[str, Any]]:
        """Stop sending, and return a counter for each status. A machine without power is not waited for."""
        seconds = range(min(int(time.time()) - self._start, MAX_DURATION_S))
        self._is_finishing = True
        for loop in self._loops:
            loop.cancel()
        for timeout, machine in self._attempts.items():
            if not self._machines[machine].powered and not timeout.expired():
                timeout.reschedule(0)
        await asyncio.gather(*self._requests)
        all_series = []
        for status in _STATUSES:
            totals = accumulate((self._counts[second, status] for second in seconds), initial=0)
            labels = {"__name__": METRIC, "workload": self._callers.workload, "code": str(status.value)}
            values = [[self._start + second, str(total)] for second, total in enumerate(totals)]
            all_series.append({"metric": labels, "values": values})
        return all_series

    async def _send_steadily(self) -> None:
        for number in range(MAX_DURATION_S * REQUESTS_PER_SECOND):
            await asyncio.sleep(self._start + number / REQUESTS_PER_SECOND - time.time())
            request = asyncio.create_task(self._call(number // REQUESTS_PER_SECOND))
            self._requests.add(request)
            request.add_done_callback(self._requests.discard)

    async def _call(self, second: int) -> None:
        status = await self._route()
        for retry in range(self._callers.retries):
            if status is not HTTPStatus.OK:
                await asyncio.sleep(FIRST_BACKOFF_S * 2**retry)
                status = await self._route()
        self._counts[second, status] += 1

    async def _route(self) -> HTTPStatus:
        """Make one attempt. A proxy passes it on if a replica refuses it."""
        has_proxy = self._callers.check_interval_s is not None
        viewer = next((name for name in self._slices if self._machines[name].powered), "")
        if has_proxy:
            machines = [name for name in self._slices if name in self._checked]
        else:
            machines = [name for name in self._slices if viewer and self._find_address(name, viewer)]
        status, turn = HTTPStatus.SERVICE_UNAVAILABLE, next(self._turns)
        for offset in range(len(machines)):
            machine = machines[(turn + offset) % len(machines)]
            address = self._find_address(machine, machine if has_proxy else viewer)
            status = await self._send(machine, address, self._callers.timeout_s)
            if not has_proxy or status is not HTTPStatus.BAD_GATEWAY:
                break
        return status

    async def _check_health(self, machine: str, interval_s: float) -> None:
        """Check a replica's node port, which answers only while its own machine lists it."""
        streak = 0
        while True:
            await asyncio.sleep(interval_s)
            status = await self._send(machine, self._find_address(machine, machine), interval_s)
            streak = streak + 1 if (status is HTTPStatus.OK) != (machine in self._checked) else 0
            if streak == CHECKS_TO_CHANGE:
                self._checked ^= {machine}
                streak = 0

    def _find_address(self, machine: str, viewer: str) -> str:
        """Return the address of the replica on a machine; empty unless `viewer` lists it as ready."""
        for item in self._slices[viewer].items.values():
            metadata = item["metadata"]
            service = metadata["namespace"], (metadata.get("labels") or {}).get("kubernetes.io/service-name")
            for endpoint in (
                item.get("endpoints") or () if service == (NAMESPACE, self._callers.service) else ()
            ):
                is_own = endpoint.get("nodeName") == self._machines[machine].hostname
                if is_own and endpoint["conditions"].get("ready"):
                    return str(endpoint["addresses"][0])
        return ""

    async def _send(self, machine: str, address: str, timeout_s: float) -> HTTPStatus:
        if not address:
            return HTTPStatus.BAD_GATEWAY
        source = loopback(self._machines[machine].hardware.address)
        port = CHAINS[self._callers.role].deployment.port
        is_hopeless = self._is_finishing and not self._machines[machine].powered
        timeout = asyncio.timeout(0 if is_hopeless else timeout_s)
        try:
            async with timeout:
                self._attempts[timeout] = machine
                response = await _exchange(source, loopback(address), port, self._request)
        except TimeoutError:
            return HTTPStatus.GATEWAY_TIMEOUT
        except OSError:
            return HTTPStatus.BAD_GATEWAY
        finally:
            del self._attempts[timeout]
        return HTTPStatus.OK if _is_answer(response) else HTTPStatus.BAD_GATEWAY


def _build_request(role: str) -> bytes:
    """Return the first request with which `fetch_head` asks a replica for its latest block."""
    calls: list[tuple[str, str, dict[str, Any] | None]] = []
    fetch_head(role, lambda *call: calls.append(call), with_peers=False)
    method, path, document = calls[0]
    body = json.dumps(document) if document else ""
    headers = f"Host: {role}\r\nConnection: close\r\nContent-Length: {len(body)}"
    return f"{method} {path} HTTP/1.1\r\n{headers}\r\n\r\n{body}".encode()


async def _exchange(source: str, host: str, port: int, request: bytes) -> bytes:
    reader, writer = await asyncio.open_connection(sock=await connect_from(host, port, source))
    try:
        writer.write(request)
        return await reader.read()
    finally:
        writer.transport.abort()


def _is_answer(response: bytes) -> bool:
    """Return whether a response has the status 200, and no error of JSON-RPC."""
    head, _, body = response.partition(b"\r\n\r\n")
    with suppress(ValueError):
        return head.split(b" ")[1:2] == [b"200"] and "error" not in json.loads(body)
    return False
