"""The KubeSpan controller of an emulated machine: peer discovery, handshakes and tunnel status.

KubeSpan is the WireGuard mesh of Talos. An affiliate is a machine's record in the discovery service, and the
underlay is the network that carries the tunnels.

No traffic is encrypted. A handshake succeeds if both machines know each other, the current endpoint leads to
the peer, and the underlay works in both directions. States, endpoint rotation and timing follow Talos
(:mod:`meshlab.emulate.kubespan.peer`).
"""

import asyncio
import contextlib
import ipaddress
import time
from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Protocol

from meshlab.emulate.cosi.store import ResourceStore
from meshlab.emulate.kubespan.discovery import Affiliate, DiscoveryService, DiscoveryUnavailable
from meshlab.emulate.kubespan.identity import PORT, KubeSpanIdentity
from meshlab.emulate.kubespan.peer import PeerTunnel, State, next_endpoint, recalculate_state, with_endpoint
from meshlab.emulate.processes.tasks import cancel_and_wait
from meshlab.emulate.timings import Timings
from meshlab.live._generated import common_pb2, talos_cluster_pb2, talos_kubespan_pb2
from meshlab.live.talos import resources as types

cluster_pb: Any = talos_cluster_pb2
kubespan_pb: Any = talos_kubespan_pb2

PEER_STATE_CODES: Mapping[State, int] = {"unknown": 0, "up": 1, "down": 2}
MACHINE_TYPES = {"controlplane": 2, "worker": 3}
HANDSHAKE_BYTES = (92, 148)
"""The bytes that the initiator of a WireGuard handshake receives and sends."""


class Underlay(Protocol):
    """Address ownership and reachability in the network that carries the tunnels."""

    def endpoint_owner(self, source: str, endpoint: str) -> MeshNode | None:
        """Return the node that ``source`` reaches at ``endpoint``, or None if it is unreachable."""

    def reachable(self, source: str, target: str) -> bool:
        """Return whether packets from ``source`` reach ``target``."""

    def observed_endpoint(self, source: str, target: str) -> str:
        """Return the ``ip:port`` that ``target`` sees on WireGuard packets from ``source``."""


class MeshNode:
    """The KubeSpan and cluster discovery controllers of one machine.

    Parameters
    ----------
    name
        The machine's name in the underlay.
    affiliate
        The record to publish, including KubeSpan fields if KubeSpan is enabled.
    identity
        None if KubeSpan is disabled, in which case only cluster members are discovered.
    """

    def __init__(
        self,
        name: str,
        cluster_id: str,
        affiliate: Affiliate,
        identity: KubeSpanIdentity | None,
        *,
        store: ResourceStore,
        discovery: DiscoveryService,
        underlay: Underlay,
        timings: Timings,
    ) -> None:
        self.name = name
        self.affiliate = affiliate
        self.identity = identity
        self.peers: dict[str, PeerTunnel] = {}
        """Tunnels by the peer's WireGuard public key."""
        self.affiliates: dict[str, Affiliate] = {}
        self._cluster_id = cluster_id
        self._store = store
        self._discovery = discovery
        self._underlay = underlay
        self._timings = timings
        self._changed = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._last_attempt_at: dict[str, float] = {}
        self._stored_affiliates: dict[str, Affiliate] = {}
        """The affiliates last written to the resource store."""

    def start(self) -> None:
        """Start the controllers. Discovered state does not survive a reboot."""
        self._stored_affiliates = {}
        self._task = asyncio.create_task(self._run(), name=f"mesh-{self.name}")

    async def stop(self) -> None:
        """Stop the controllers without notifying peers."""
        await cancel_and_wait(self._task)
        self._task = None

    def has_peer(self, public_key: str) -> bool:
        return public_key in self.peers

    async def _run(self) -> None:
        stop_listening = self._discovery.listen(self._cluster_id, self._changed.set)
        kubespan = self._timings.kubespan
        poll_interval_s = (
            min(kubespan.handshake_retry_s, kubespan.tick_s, kubespan.endpoint_timeout_s / 3) / 2
        )
        next_tick = next_refresh = 0.0
        try:
            while True:
                now = time.monotonic()
                if now >= next_refresh and self._publish():
                    next_refresh = now + self._timings.discovery_refresh_s
                if self._changed.is_set() or now >= next_tick:
                    self._changed.clear()
                    next_tick = now + kubespan.tick_s
                    self._sync_affiliates()
                    self._reconcile_peers(now)
                self._attempt_due_handshakes(now)
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(poll_interval_s):
                        await self._changed.wait()
        finally:
            stop_listening()

    def _publish(self) -> bool:
        try:
            self._discovery.publish(self._cluster_id, self.affiliate)
        except DiscoveryUnavailable:
            return False
        return True

    def _sync_affiliates(self) -> None:
        """Update resources from the discovery service. During an outage, keep the known affiliates."""
        try:
            self.affiliates = self._discovery.affiliates(self._cluster_id)
        except DiscoveryUnavailable:
            if not self.affiliates:
                self.affiliates = {self.affiliate.node_id: self.affiliate}
        all_affiliates = self.affiliates | {self.affiliate.node_id: self.affiliate}
        if all_affiliates == self._stored_affiliates:
            return
        self._stored_affiliates = all_affiliates
        self._store.replace(
            types.AFFILIATE, {node_id: build_affiliate_spec(a) for node_id, a in all_affiliates.items()}
        )
        self._store.replace(
            types.MEMBER, {a.nodename: build_member_spec(a) for a in all_affiliates.values() if a.nodename}
        )
        if self.identity is None:
            return
        remote_affiliates = self._get_remote_affiliates()
        self.peers = {key: self.peers.get(key, PeerTunnel()) for key in remote_affiliates}
        self._store.replace(
            types.KUBESPAN_PEER_SPEC, {key: build_peer_spec(a) for key, a in remote_affiliates.items()}
        )

    def _get_remote_affiliates(self) -> dict[str, Affiliate]:
        local_id = self.affiliate.node_id
        return {
            affiliate.kubespan_public_key: affiliate
            for node_id, affiliate in self.affiliates.items()
            if node_id != local_id and affiliate.kubespan_public_key
        }

    def _reconcile_peers(self, now: float) -> None:
        """Recalculate peer states, rotate endpoints and publish statuses. Talos does this every 30 s."""
        statuses = {}
        for key, affiliate in self._get_remote_affiliates().items():
            if key not in self.peers:
                continue
            peer = recalculate_state(self.peers[key], now, self._timings.kubespan)
            new_endpoint = next_endpoint(peer, affiliate.endpoints)
            if new_endpoint is not None:
                peer = with_endpoint(peer, new_endpoint, now)
                self._last_attempt_at.pop(key, None)
            self.peers[key] = peer
            statuses[key] = build_peer_status(peer, affiliate.nodename, now)
        self._store.replace(types.KUBESPAN_PEER_STATUS, statuses)

    def _attempt_due_handshakes(self, now: float) -> None:
        kubespan = self._timings.kubespan
        for key, peer in list(self.peers.items()):
            last_handshake = float("-inf") if peer.handshake_at is None else peer.handshake_at
            is_due = now - last_handshake >= kubespan.rekey_s or (
                peer.endpoint_changed_at is not None and last_handshake < peer.endpoint_changed_at
            )
            last_attempt = self._last_attempt_at.get(key, float("-inf"))
            if not peer.endpoint or not is_due or now - last_attempt < kubespan.handshake_retry_s:
                continue
            self._last_attempt_at[key] = now
            self._handshake(key, peer)

    def _handshake(self, key: str, peer: PeerTunnel) -> None:
        target = self._underlay.endpoint_owner(self.name, peer.endpoint)
        if target is None or target.identity is None or self.identity is None:
            return
        if target.identity.public_key != key or not target.has_peer(self.identity.public_key):
            return
        if not self._underlay.reachable(target.name, self.name):
            return
        # Read the clock again: a handshake counts only if it is strictly later than the endpoint change.
        now = time.monotonic()
        self._record_handshake(key, peer.endpoint, now, HANDSHAKE_BYTES)
        observed_endpoint = self._underlay.observed_endpoint(self.name, target.name)
        target._record_handshake(self.identity.public_key, observed_endpoint, now, HANDSHAKE_BYTES[::-1])

    def _record_handshake(self, key: str, endpoint: str, now: float, traffic: tuple[int, int]) -> None:
        peer = self.peers[key]
        self.peers[key] = replace(
            peer,
            endpoint=endpoint,
            handshake_at=now,
            received_bytes=peer.received_bytes + traffic[0],
            sent_bytes=peer.sent_bytes + traffic[1],
        )


def build_affiliate_spec(affiliate: Affiliate) -> Any:
    """Build the ``AffiliateSpec`` message."""
    spec = cluster_pb.AffiliateSpec(
        node_id=affiliate.node_id,
        addresses=[ip_message(address) for address in affiliate.addresses],
        hostname=affiliate.hostname,
        nodename=affiliate.nodename,
        operating_system=affiliate.operating_system,
        machine_type=MACHINE_TYPES.get(affiliate.machine_type, 0),
    )
    if affiliate.api_server_port:
        spec.control_plane.api_server_port = affiliate.api_server_port
    if affiliate.kubespan_public_key:
        mesh = spec.kube_span
        mesh.public_key = affiliate.kubespan_public_key
        mesh.address.ip = ipaddress.ip_address(affiliate.kubespan_address).packed
        mesh.additional_addresses.extend(prefix_message(net) for net in affiliate.additional_addresses)
        mesh.endpoints.extend(endpoint_message(endpoint) for endpoint in affiliate.endpoints)
        mesh.exclude_advertised_networks.extend(prefix_message(net) for net in affiliate.excluded_networks)
    return spec


def build_member_spec(affiliate: Affiliate) -> Any:
    """Build the ``MemberSpec`` message."""
    spec = cluster_pb.MemberSpec(
        node_id=affiliate.node_id,
        addresses=[ip_message(address) for address in affiliate.addresses],
        hostname=affiliate.hostname,
        machine_type=MACHINE_TYPES.get(affiliate.machine_type, 0),
        operating_system=affiliate.operating_system,
    )
    if affiliate.api_server_port:
        spec.control_plane.api_server_port = affiliate.api_server_port
    return spec


def build_peer_spec(affiliate: Affiliate) -> Any:
    """Build the ``PeerSpecSpec`` message, with the peer's allowed IPs and candidate endpoints."""
    excluded_networks = [ipaddress.ip_network(net) for net in affiliate.excluded_networks]
    addresses = [ipaddress.ip_address(address) for address in affiliate.addresses]
    routed_addresses = [
        a for a in addresses if not any(a.version == net.version and a in net for net in excluded_networks)
    ]
    kubespan_address = ipaddress.ip_address(affiliate.kubespan_address)
    allowed_ips = [
        f"{address}/{address.max_prefixlen}"
        for address in dict.fromkeys([*routed_addresses, kubespan_address])
    ]
    return kubespan_pb.PeerSpecSpec(
        address=ip_message(affiliate.kubespan_address),
        allowed_ips=[prefix_message(net) for net in [*allowed_ips, *affiliate.additional_addresses]],
        endpoints=[endpoint_message(endpoint) for endpoint in affiliate.endpoints],
        label=affiliate.nodename,
    )


def build_peer_status(peer: PeerTunnel, label: str, now: float) -> Any:
    """Build the ``PeerStatusSpec`` message, converting monotonic times to wall-clock times."""
    status = kubespan_pb.PeerStatusSpec(
        label=label,
        state=PEER_STATE_CODES[peer.state],
        receive_bytes=peer.received_bytes,
        transmit_bytes=peer.sent_bytes,
    )
    if peer.endpoint:
        status.endpoint.CopyFrom(endpoint_message(peer.endpoint))
    if peer.last_used_endpoint:
        status.last_used_endpoint.CopyFrom(endpoint_message(peer.last_used_endpoint))
    wall_offset_s = time.time() - now
    if peer.handshake_at is not None:
        status.last_handshake_time.FromNanoseconds(round((wall_offset_s + peer.handshake_at) * 1e6) * 1000)
    if peer.endpoint_changed_at is not None:
        status.last_endpoint_change.FromNanoseconds(
            round((wall_offset_s + peer.endpoint_changed_at) * 1e6) * 1000
        )
    return status


def ip_message(address: str) -> Any:
    """Return the ``common.NetIP`` fields for an address."""
    return {"ip": ipaddress.ip_address(address).packed}


def prefix_message(network: str) -> Any:
    """Return the ``common.NetIPPrefix`` fields for an address in CIDR notation."""
    interface = ipaddress.ip_interface(network)
    return {"ip": interface.ip.packed, "prefix_length": interface.network.prefixlen}


def endpoint_message(endpoint: str) -> Any:
    """Return the ``common.NetIPPort`` message for ``ip:port``."""
    common: Any = common_pb2
    host, _, port = endpoint.rpartition(":")
    return common.NetIPPort(ip=ipaddress.ip_address(host.strip("[]")).packed, port=int(port))


def mesh_endpoint(address: str) -> str:
    """Return the KubeSpan ``ip:port`` endpoint for an address."""
    return f"[{address}]:{PORT}" if ":" in address else f"{address}:{PORT}"
