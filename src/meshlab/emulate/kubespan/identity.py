"""The IPv6 addresses and WireGuard keys of machines in KubeSpan, the Talos mesh network.

Each cluster derives a unique local address (ULA) prefix from its ID.

Source: Talos, pkg/machinery/resources/network/ula.go and adapters/kubespan/identity.go.
"""

import base64
import hashlib
import ipaddress
from dataclasses import dataclass
from pathlib import Path

from meshlab.live.secret import Secret

# The last byte of a /64 prefix, which gives each of Talos' networks its own range.
PURPOSE_KUBESPAN = 2
PURPOSE_SIDEROLINK = 3
PORT = 51820


def ula_prefix(cluster_id: str, purpose: int = PURPOSE_KUBESPAN) -> ipaddress.IPv6Network:
    """Return a cluster's ULA /64 prefix.

    It comes from the last 16 bytes of the SHA-256 of the cluster ID's *text*, with bytes 0 and 7 overwritten.
    """
    prefix = bytearray(hashlib.sha256(cluster_id.encode("ascii")).digest()[-16:])
    prefix[0] = 0xFD
    prefix[7] = purpose
    return ipaddress.IPv6Network((bytes(prefix[:8]) + bytes(8), 64))


def node_address(prefix: ipaddress.IPv6Network, mac: str) -> ipaddress.IPv6Address:
    """Return a machine's address: the prefix plus the EUI-64 of its first physical link's MAC address."""
    octets = bytes(int(part, 16) for part in mac.split(":"))
    if len(octets) != 6:
        raise ValueError(f"{mac!r} is not a MAC address")
    eui = bytes([octets[0] ^ 0x02]) + octets[1:3] + b"\xff\xfe" + octets[3:]
    return ipaddress.IPv6Address(prefix.network_address.packed[:8] + eui)


@dataclass(frozen=True)
class KubeSpanIdentity:
    """A machine's KubeSpan address and WireGuard keys. The key persists in STATE; the address is derived on boot."""

    address: ipaddress.IPv6Address
    subnet: ipaddress.IPv6Network
    private_key: Secret[str]
    public_key: str

    @classmethod
    def load_or_create(cls, key_file: Path, cluster_id: str, mac: str) -> KubeSpanIdentity:
        """Read the key from the STATE partition, or make one and store it there."""
        from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

        if not key_file.exists():
            key_file.touch(mode=0o600)
            key_file.write_text(base64.b64encode(X25519PrivateKey.generate().private_bytes_raw()).decode())
        text = key_file.read_text()
        key = X25519PrivateKey.from_private_bytes(base64.b64decode(text))
        subnet = ula_prefix(cluster_id)
        return cls(
            address=node_address(subnet, mac),
            subnet=subnet,
            private_key=Secret(text, name="KubeSpan private key"),
            public_key=base64.b64encode(key.public_key().public_bytes_raw()).decode(),
        )
