"""Run kubelet probes as real requests and connections to a container's process."""

import asyncio
import contextlib
import re
import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache

from meshlab.emulate.pods import exec_probes
from meshlab.emulate.pods.command_validation import find_image
from meshlab.emulate.pods.pod_spec import ContainerKind, Spec

_VAULT_HEALTH_PATH = "/v1/sys/health?standbyok=true&perfstandbyok=true"
"""The request that replaces any exec probe of a Vault container."""


@dataclass(frozen=True)
class ProbeTarget:
    """The container to probe.

    `named_ports` maps port names to pod ports. `internal_ports` maps pod ports to ports on 127.0.0.1.
    """

    kind: str
    image: str
    variables: Mapping[str, str]
    named_ports: Mapping[str, int]
    internal_ports: Mapping[int, int]


@dataclass(frozen=True)
class ProbeTiming:
    """A probe's schedule and its failure and success thresholds, with the kubelet's defaults."""

    initial_delay_s: float = 0.0
    period_s: float = 10.0
    timeout_s: float = 1.0
    failure_threshold: int = 3
    success_threshold: int = 1

    @staticmethod
    def from_spec(probe: Spec) -> ProbeTiming:
        return ProbeTiming(
            float(probe.get("initialDelaySeconds", 0)),
            float(probe.get("periodSeconds", 10)),
            float(probe.get("timeoutSeconds", 1)),
            int(probe.get("failureThreshold", 3)),
            int(probe.get("successThreshold", 1)),
        )


async def run_probe(probe: Spec, target: ProbeTarget) -> str:
    """Run a probe once. Return the failure reason, or an empty string on success."""
    timeout_s = ProbeTiming.from_spec(probe).timeout_s
    if "httpGet" in probe:
        http_get = probe["httpGet"]
        port = target.internal_ports.get(_resolve_port(http_get.get("port", 80), target.named_ports))
        https = http_get.get("scheme", "HTTP").upper() == "HTTPS"
        return await _probe_http(port, str(http_get.get("path", "/")), https, timeout_s)
    if "tcpSocket" in probe:
        port = target.internal_ports.get(_resolve_port(probe["tcpSocket"].get("port", 0), target.named_ports))
        return (
            "" if port is not None and await _can_connect(port, timeout_s) else "dial tcp: connection refused"
        )
    if target.kind is ContainerKind.VAULT:
        if not target.internal_ports:
            return ""
        api_port = target.internal_ports[min(target.internal_ports)]
        return await _probe_http(api_port, _VAULT_HEALTH_PATH, True, timeout_s)
    return await _probe_exec(probe.get("exec", {}).get("command", []), target, timeout_s)


async def _probe_http(port: int | None, path: str, https: bool, timeout_s: float) -> str:
    status = None if port is None else await fetch_http_status(port, path, https=https, timeout_s=timeout_s)
    if status is None:
        return "no answer"
    return "" if 200 <= status < 400 else f"HTTP probe failed with statuscode: {status}"


async def _probe_exec(command: list[str], target: ProbeTarget, timeout_s: float) -> str:
    async def call(port: int, method: str, path: str, body: str) -> tuple[int, str]:
        internal_port = target.internal_ports.get(port)
        return (0, "") if internal_port is None else await _send_request(internal_port, method, path, body)

    try:
        async with asyncio.timeout(timeout_s):
            return await exec_probes.run_exec_probe(command, call, find_image(target.image), target.variables)
    except TimeoutError:
        return f"command timed out after {timeout_s:g}s"


async def _send_request(port: int, method: str, path: str, body: str) -> tuple[int, str]:
    """Send an HTTP request to 127.0.0.1 and return the status and body. Status 0 means no response."""
    head = f"{method} {path} HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\nConnection: close\r\n"
    data = body.encode()
    writer = None
    try:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(f"{head}Content-Length: {len(data)}\r\n\r\n".encode() + data)
        response_head, _, text = (await reader.read()).partition(b"\r\n\r\n")
    except OSError:
        return 0, ""
    finally:
        if writer is not None:
            writer.transport.abort()
    status = re.match(rb"HTTP/1\.\d (\d{3})", response_head)
    return int(status[1]) if status is not None else 0, text.decode(errors="replace")


def _resolve_port(port: int | str, named_ports: Mapping[str, int]) -> int:
    if isinstance(port, int) or port.isdecimal():
        return int(port)
    return named_ports.get(port, 0)


async def fetch_http_status(port: int, path: str, *, https: bool, timeout_s: float) -> int | None:
    """Return the status of a GET request to 127.0.0.1, or None on failure or timeout."""
    context = _get_unverified_context() if https else None
    request = f"GET {path} HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\nUser-Agent: kube-probe\r\nConnection: close\r\n\r\n"
    writer = None
    try:
        async with asyncio.timeout(timeout_s):
            reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=context)
            writer.write(request.encode())
            line = await reader.readline()
    except TimeoutError, OSError, ValueError:
        return None
    finally:
        if writer is not None:
            writer.transport.abort()
    match = re.match(rb"HTTP/1\.\d (\d{3})", line)
    return int(match[1]) if match is not None else None


@cache
def _get_unverified_context() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


async def _can_connect(port: int, timeout_s: float) -> bool:
    with contextlib.suppress(TimeoutError, OSError):
        async with asyncio.timeout(timeout_s):
            _, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.transport.abort()
            return True
    return False


@dataclass
class ProbeTracker:
    """Tracks consecutive probe results against the thresholds."""

    timing: ProbeTiming
    passing: bool = False
    _streak: int = 0
    _last_result: bool | None = None

    def record(self, succeeded: bool) -> bool:
        """Record a result and return whether a threshold has been reached."""
        self._streak = self._streak + 1 if succeeded == self._last_result else 1
        self._last_result = succeeded
        reached_threshold = self._streak >= (
            self.timing.success_threshold if succeeded else self.timing.failure_threshold
        )
        if reached_threshold:
            self.passing = succeeded
        return reached_threshold
