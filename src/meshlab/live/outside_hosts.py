"""Try a server that a chain client's option names, from this computer."""

import base64
import ipaddress
import re
import socket
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from urllib.parse import urlsplit

from meshlab.live.initial_data import load_downloader

_MULTIADDRESS_PATTERN = re.compile(r"/(?:ip[46]|dns[46]?)/([^/]+)/tcp/(\d{1,5})(?:/.*)?")
_HTTP_PORTS = {"http": 80, "https": 443}


@dataclass(frozen=True)
class OutsideHost:
    """A TCP endpoint. Only the host and port are shown, because the rest of a `url` may be a secret."""

    host: str
    port: int
    url: str = field(default="", repr=False)

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @classmethod
    def parse(cls, address: str) -> OutsideHost | None:
        """Read a URL, ``HOST:PORT``, a multiaddress or a node record; None unless it has a TCP endpoint."""
        with suppress(ValueError, LookupError):
            if address.startswith("enr:"):
                return _parse_node_record(address)
            if match := _MULTIADDRESS_PATTERN.fullmatch(address):
                return cls(match[1], int(match[2])) if 0 < int(match[2]) < 2**16 else None
            parts = urlsplit(address if "://" in address else f"//{address}")
            # An @ after the host indicates a password with an unescaped /, ? or #. Its start is no host.
            if "@" in parts.path + parts.query + parts.fragment:
                return None
            if parts.hostname and (port := parts.port or _HTTP_PORTS[parts.scheme]):
                return cls(parts.hostname, port, address if parts.scheme in _HTTP_PORTS else "")
        return None

    def find_problem(self, timeout_s: float) -> str:
        """Return why the server is not usable; empty if it accepts a connection, or answers a request for the URL.

        A base URL need not have a page, so HTTP 404 counts as an answer. A redirect is not followed.
        """
        from http.client import HTTPException

        try:
            if not self.url:
                socket.create_connection((self.host, self.port), timeout_s).close()
                return ""
            status = self._request(timeout_s)
        except (OSError, HTTPException, ValueError) as error:
            return str(load_downloader().describe_network_error(error))
        return f"HTTP {status}" if status in (401, 403, 407, 410, 429) or status >= 500 else ""

    def _request(self, timeout_s: float) -> int:
        from urllib.request import HTTPHandler, HTTPSHandler, OpenerDirector, ProxyHandler, UnknownHandler

        opener = OpenerDirector()
        for handler in (ProxyHandler(), HTTPHandler(), HTTPSHandler(), UnknownHandler()):
            opener.add_handler(handler)
        with opener.open(load_downloader().build_request(urlsplit(self.url)), timeout=timeout_s) as response:
            return int(response.status)


def _parse_node_record(address: str) -> OutsideHost | None:
    """An Ethereum node record (EIP-778) is an RLP list: a signature, a sequence number, and then keys and values."""
    [content] = _split_rlp(base64.urlsafe_b64decode(address.removeprefix("enr:") + "=="))
    items = list(_split_rlp(content))
    values = dict(zip(items[2::2], items[3::2], strict=True))
    for address_key, port_key in ((b"ip", b"tcp"), (b"ip6", b"tcp6"), (b"ip6", b"tcp")):
        if address_key in values and 0 < (port := int.from_bytes(values.get(port_key, b""))) < 2**16:
            return OutsideHost(str(ipaddress.ip_address(values[address_key])), port)
    return None


def _split_rlp(data: bytes) -> Iterator[bytes]:
    """Yield the payload of each item. The first byte is the item itself, its length, or the length of its length."""
    while data:
        start, length = 0, 1
        if data[0] >= 0x80:
            start, length = 1, data[0] & 0x3F
            if length > 55:
                start += length - 55
                length = int.from_bytes(data[1:start])
        yield data[start : start + length]
        data = data[start + length :]
