"""Run kubelet probes as real requests and connections to a container's process."""

from __future__ import annotations

import asyncio
import contextlib
import re
import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache

from meshlab.emulate.pods import questions
from meshlab.emulate.pods.pod_spec import Kind, Spec
from meshlab.emulate.pods.programs import image_of

_VAULT_HEALTH = "/v1/sys/health?standbyok=true&perfstandbyok=true"
"""The request that replaces any exec probe of a Vault container."""


@dataclass(frozen=True)
class Asked:
    """The container to probe.

    `named_ports` maps port names to pod ports. `internal_ports` maps pod ports to ports on 127.0.0.1.
    """

    kind: Kind
    image: str
    variables: Mapping[str, str]
    named: Mapping[str, int]
    hidden: Mapping[int, int]


@dataclass(frozen=True)
class Timing:
    """A probe's schedule and its failure and success thresholds, with the kubelet's defaults."""

    initial_delay_s: float = 0.0
    period_s: float = 10.0
    timeout_s: float = 1.0
    failures: int = 3
    successes: int = 1

    @staticmethod
    def of(probe: Spec) -> Timing:
        return Timing(
            float(probe.get("initialDelaySeconds", 0)),
            float(probe.get("periodSeconds", 10)),
            float(probe.get("timeoutSeconds", 1)),
            int(probe.get("failureThreshold", 3)),
            int(probe.get("successThreshold", 1)),
        )


async def ask(probe: Spec, of: Asked) -> str:
    """Run a probe once. Return the failure reason, or an empty string on success."""
    timeout_s = Timing.of(probe).timeout_s
    if "httpGet" in probe:
        get = probe["httpGet"]
        port = of.hidden.get(_port(get.get("port", 80), of.named))
        https = get.get("scheme", "HTTP").upper() == "HTTPS"
        return await _get(port, str(get.get("path", "/")), https, timeout_s)
    if "tcpSocket" in probe:
        port = of.hidden.get(_port(probe["tcpSocket"].get("port", 0), of.named))
        return "" if port is not None and await _accepts(port, timeout_s) else "dial tcp: connection refused"
    if of.kind is Kind.VAULT:
        return await _get(of.hidden[min(of.hidden)], _VAULT_HEALTH, True, timeout_s) if of.hidden else ""
    return await _command(probe.get("exec", {}).get("command", []), of, timeout_s)


async def _get(port: int | None, path: str, https: bool, timeout_s: float) -> str:
    status = None if port is None else await http_status(port, path, https=https, timeout_s=timeout_s)
    if status is None:
        return "no answer"
    return "" if 200 <= status < 400 else f"HTTP probe failed with statuscode: {status}"


async def _command(command: list[str], of: Asked, timeout_s: float) -> str:
    async def call(port: int, method: str, path: str, body: str) -> tuple[int, str]:
        internal_port = of.hidden.get(port)
        return (0, "") if internal_port is None else await _exchange(internal_port, method, path, body)

    try:
        async with asyncio.timeout(timeout_s):
            return await questions.ask(command, call, image_of(of.image), of.variables)
    except TimeoutError:
        return f"command timed out after {timeout_s:g}s"


async def _exchange(port: int, method: str, path: str, body: str) -> tuple[int, str]:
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


def _port(wanted: int | str, named: Mapping[str, int]) -> int:
    if isinstance(wanted, int) or wanted.isdecimal():
        return int(wanted)
    return named.get(wanted, 0)


async def http_status(port: int, path: str, *, https: bool, timeout_s: float) -> int | None:
    """Return the status of a GET request to 127.0.0.1, or None on failure or timeout."""
    context = _unchecked() if https else None
    request = f"GET {path} HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\nUser-Agent: kube-probe\r\nConnection: close\r\n\r\n"
    writer = None
    try:
        async with asyncio.timeout(timeout_s):
            reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=context)
            writer.write(request.encode())
            line = await reader.readline()
    except (TimeoutError, OSError, ValueError):
        return None
    finally:
        if writer is not None:
            writer.transport.abort()
    match = re.match(rb"HTTP/1\.\d (\d{3})", line)
    return int(match[1]) if match is not None else None


@cache
def _unchecked() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


async def _accepts(port: int, timeout_s: float) -> bool:
    with contextlib.suppress(TimeoutError, OSError):
        async with asyncio.timeout(timeout_s):
            _, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.transport.abort()
            return True
    return False


@dataclass
class Verdict:
    """Tracks consecutive probe results against the thresholds."""

    timing: Timing
    passing: bool = False
    _run: int = 0
    _last: bool | None = None

    def take(self, answer: bool) -> bool:
        """Record a result and return whether a threshold has been reached."""
        self._run = self._run + 1 if answer == self._last else 1
        self._last = answer
        decided = self._run >= (self.timing.successes if answer else self.timing.failures)
        if decided:
            self.passing = answer
        return decided
