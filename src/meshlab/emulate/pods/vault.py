"""Rewrite a Vault pod's configuration for a local OpenBao or Vault process.

Only location-dependent settings change. Listeners move to internal ports, cluster names and addresses become
loopback addresses, and mount paths become host directories. TLS still verifies the configured name.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field

from meshlab.emulate.network.addresses import find_private_range, loopback

API_PORT = 8200
VAULT_COMPATIBILITY_CONFIG = "\nunsafe_allow_api_audit_creation = true\n"
"""Appended when OpenBao substitutes for HashiCorp Vault, which enables audit devices only through the API."""
SERVICE_REGISTRATION_PATTERN = r'service_registration\s+"kubernetes"'
_HELM_PLACEHOLDERS = ("HOST_IP", "POD_IP", "HOSTNAME", "API_ADDR", "TRANSIT_ADDR", "RAFT_ADDR")
"""Bare words that the Vault Helm chart's start script replaces by the variable of that name."""
_IPV4_PATTERN = re.compile(r"(?<![\d.])\d{1,3}(?:\.\d{1,3}){3}(?![\d.])")
_PORT_PATTERN = re.compile(r":(\d+)$")


@dataclass(frozen=True)
class PortMapping:
    """A pod port and the port on 127.0.0.1 that serves it."""

    port: int
    internal_port: int


@dataclass(frozen=True)
class LocalConfig:
    """A rewritten configuration and the ports it listens on."""

    text: str
    ports: list[PortMapping] = field(default_factory=list)


def expand(text: str, environment: Mapping[str, str]) -> str:
    """Expand ``$(NAME)``, ``${NAME}`` and the bare placeholders of the Vault Helm chart."""

    def substitute(match: re.Match[str]) -> str:
        return environment.get(match[1], match[0])

    text = re.sub(r"\$[({](\w+)[)}]", substitute, text)
    return re.sub(rf"(?<![\w$])({'|'.join(_HELM_PLACEHOLDERS)})(?!\w)", substitute, text)


def compile_pod_name_pattern(pod_name: str) -> re.Pattern[str]:
    """Return a pattern for the DNS names of a StatefulSet's pods. Its groups are the pod and optional namespace.

    For ``vault-0``, it matches ``vault-1.vault-internal`` and ``vault-1.vault-internal.vault.svc.cluster.local``.
    """
    base = re.escape(pod_name.rpartition("-")[0] or pod_name)
    return re.compile(
        rf"(?<![\w.-])({base}-\d+)\.[a-z][a-z0-9-]*(?:\.([a-z0-9-]+)\.svc(?:\.[a-z0-9.-]*[a-z])?)?(?![\w-])"
    )


def rewrite_to_loopback(
    text: str,
    *,
    pod_name: str,
    namespace: str,
    address_of: Callable[[str], str],
) -> str:
    """Replace cluster addresses, and pod names in URLs, with loopback addresses.

    A bare name, such as a TLS server name or node ID, is unchanged. ``address_of`` maps "namespace/pod" to its
    address.
    """

    def replace_name(match: re.Match[str]) -> str:
        in_url = match.string[: match.start()].endswith("//") or match.string[match.end() :].startswith(":")
        return loopback(address_of(f"{match[2] or namespace}/{match[1]}")) if in_url else match[0]

    text = compile_pod_name_pattern(pod_name).sub(replace_name, text)
    return _IPV4_PATTERN.sub(
        lambda match: loopback(match[0]) if find_private_range(match[0]) else match[0], text
    )


def build_local_config(
    text: str,
    *,
    pod_name: str,
    namespace: str,
    environment: Mapping[str, str],
    address_of: Callable[[str], str],
    allocate_port: Callable[[], int],
) -> LocalConfig:
    """Rewrite a server configuration to run on the host.

    Parameters
    ----------
    text
        The pod's HCL, with mount paths already replaced by host paths.
    environment
        The container's environment variables.
    address_of
        Returns a pod's cluster address, given "namespace/name".
    allocate_port
        Returns a free port on 127.0.0.1.

    Raises
    ------
    ValueError
        The text has no TCP listener, is JSON, or has an unclosed block.
    """
    if text.lstrip().startswith("{"):
        raise ValueError(f"the configuration of {pod_name} is JSON; the emulator supports HCL only")
    text = expand(text, environment)
    text = _pin_tls_server_names(text, compile_pod_name_pattern(pod_name))
    text = rewrite_to_loopback(text, pod_name=pod_name, namespace=namespace, address_of=address_of)
    text = edit_blocks(text, SERVICE_REGISTRATION_PATTERN, lambda block: "")
    ports: list[PortMapping] = []

    def rebind_listener(block: str) -> str:
        block, port = _rebind(block, "address", API_PORT, allocate_port, ports)
        # Vault's cluster port defaults to the API port plus one.
        block, _ = _rebind(block, "cluster_address", port + 1, allocate_port, ports)
        return block

    text = edit_blocks(text, r'listener\s+"tcp"', rebind_listener)
    if not ports:
        raise ValueError(f'the configuration of {pod_name} has no listener "tcp" block')
    return LocalConfig(text, ports)


def _rebind(
    block: str, key: str, default: int, allocate_port: Callable[[], int], ports: list[PortMapping]
) -> tuple[str, int]:
    """Move a listener address to an internal port. Return the new block and the original port."""
    match = re.search(rf'(?m)^(\s*|.*[{{\s]){key}\s*=\s*"([^"]*)"', block)
    port_match = _PORT_PATTERN.search(match[2]) if match is not None else None
    port = int(port_match[1]) if port_match is not None else default
    internal_port = allocate_port()
    ports.append(PortMapping(port, internal_port))
    line = f'{key} = "127.0.0.1:{internal_port}"'
    if match is None:
        body_start = block.index("{") + 1
        return f"{block[:body_start]}\n  {line}{block[body_start:]}", port
    start = block.index(key, match.start(1) + len(match[1]))
    return block[:start] + line + block[match.end() :], port


def _pin_tls_server_names(text: str, name_pattern: re.Pattern[str]) -> str:
    """Make each HTTPS ``retry_join`` verify the certificate against the originally configured name."""

    def pin_name(block: str) -> str:
        leader = re.search(r'leader_api_addr\s*=\s*"https://([^":/]+)', block)
        if leader is None or "leader_tls_servername" in block or name_pattern.fullmatch(leader[1]) is None:
            return block
        body_start = block.index("{") + 1
        return f'{block[:body_start]}\n    leader_tls_servername = "{leader[1]}"{block[body_start:]}'

    return edit_blocks(text, "retry_join", pin_name)


def edit_blocks(text: str, header: str, change: Callable[[str], str]) -> str:
    """Replace every ``header { ... }`` block with ``change(block)``."""
    parts = []
    offset = 0
    for start, end in _find_blocks(text, header):
        parts += [text[offset:start], change(text[start:end])]
        offset = end
    return "".join([*parts, text[offset:]])


def _find_blocks(text: str, header: str) -> Iterator[tuple[int, int]]:
    """Yield the spans of blocks that begin with ``header`` at the start of a line or after a brace."""
    for match in re.finditer(rf"(?m)(?:(?<=\{{)|^)[ \t]*({header}\s*\{{)", text):
        yield match.start(1), _find_block_end(text, match.end(1) - 1)


_TOKEN_PATTERN = re.compile(r'"(?:\\.|[^"\\])*"|#[^\n]*|//[^\n]*|/\*.*?\*/|[{}]', re.DOTALL)


def _find_block_end(text: str, brace_offset: int) -> int:
    """Return the end offset of the block that opens at ``brace_offset``, ignoring braces in strings and comments."""
    depth = 0
    for token in _TOKEN_PATTERN.finditer(text, brace_offset):
        depth += {"{": 1, "}": -1}.get(token[0], 0)
        if depth == 0:
            return token.end()
    line = text.count("\n", 0, brace_offset) + 1
    raise ValueError(f"line {line} of the configuration opens a block that is never closed")
