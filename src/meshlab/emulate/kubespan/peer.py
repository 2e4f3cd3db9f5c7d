"""The state machine of one WireGuard tunnel in KubeSpan, the Talos mesh network.

These pure functions decide whether a peer is up and which of its endpoints to try next. Source: Talos,
adapters/kubespan/peer_status.go.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Literal

from meshlab.emulate.timings import KubeSpanTimings

State = Literal["unknown", "up", "down"]


@dataclass(frozen=True)
class PeerTunnel:
    """The state of a tunnel to a peer. Times are monotonic seconds, or None if the event never happened.

    Attributes
    ----------
    endpoint
        WireGuard's current endpoint, which follows a roaming peer.
    last_used_endpoint
        The endpoint that this machine last selected.
    """

    state: State = "unknown"
    endpoint: str = ""
    last_used_endpoint: str = ""
    endpoint_changed_at: float | None = None
    handshake_at: float | None = None
    received_bytes: int = 0
    sent_bytes: int = 0


def recalculate_state(peer: PeerTunnel, now: float, timings: KubeSpanTimings) -> PeerTunnel:
    """Return the peer with its state derived from the last handshake and endpoint change."""
    if peer.endpoint_changed_at is None:
        endpoint_age_s = float("inf")
    else:
        endpoint_age_s = now - peer.endpoint_changed_at
    handshake_age_s = float("inf") if peer.handshake_at is None else now - peer.handshake_at
    has_new_handshake = handshake_age_s < endpoint_age_s  # the handshake is newer than the endpoint
    if endpoint_age_s > timings.peer_down_s:
        state: State = "up" if handshake_age_s < timings.peer_down_s else "down"
    elif endpoint_age_s < timings.endpoint_timeout_s:
        state = "up" if has_new_handshake else "unknown"
    else:
        state = "up" if has_new_handshake else "down"
    if state == "down" and not peer.last_used_endpoint:
        state = "unknown"
    return replace(peer, state=state)


def next_endpoint(peer: PeerTunnel, endpoints: Sequence[str]) -> str | None:
    """Return the next endpoint to try, or None to keep the current one."""
    if not endpoints or (peer.state != "down" and peer.last_used_endpoint):
        return None
    if peer.last_used_endpoint not in endpoints:
        return endpoints[0]
    if len(endpoints) == 1 and peer.endpoint == peer.last_used_endpoint:
        return None
    return endpoints[(list(endpoints).index(peer.last_used_endpoint) + 1) % len(endpoints)]


def with_endpoint(peer: PeerTunnel, endpoint: str, now: float) -> PeerTunnel:
    """Return the peer after switching to a new endpoint."""
    return replace(
        peer, endpoint=endpoint, last_used_endpoint=endpoint, endpoint_changed_at=now, state="unknown"
    )
