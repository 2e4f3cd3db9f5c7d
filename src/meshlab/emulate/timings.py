"""All delays, intervals and timeouts of the Talos and Omni emulators."""

from dataclasses import dataclass, field, fields


@dataclass(frozen=True)
class KubeSpanTimings:
    """KubeSpan and WireGuard timing constants in seconds, with the values that Talos uses.

    Source: Talos, pkg/machinery/constants, controllers/kubespan and adapters/kubespan/peer_status.go.

    Attributes
    ----------
    tick_s
        Interval between peer state checks.
    peer_down_s
        Time since the last handshake after which an established peer is down.
    endpoint_timeout_s
        Timeout for the first handshake with a new endpoint.
    rekey_s
        Session renewal interval.
    handshake_retry_s
        Interval between WireGuard handshake attempts.
    """

    tick_s: float = 30.0
    peer_down_s: float = 275.0
    endpoint_timeout_s: float = 15.0
    rekey_s: float = 120.0
    handshake_retry_s: float = 5.0

    def scaled(self, factor: float) -> KubeSpanTimings:
        """Return a copy with every duration multiplied by `factor`."""
        return KubeSpanTimings(
            **{duration.name: getattr(self, duration.name) * factor for duration in fields(self)}
        )


@dataclass(frozen=True)
class Timings:
    """Durations of emulated machines in seconds. The defaults are shorter than on real machines.

    Attributes
    ----------
    boot_s
        Time from power-on or reset until the API is available.
    install_s
        Time to write the image to disk.
    shutdown_s
        Time from a shutdown request until the machine stops responding.
    static_pod_poll_s
        Time until the kubelet notices a changed static pod (its ``httpCheckFrequency``).
    etcd_join_retry_s, etcd_promote_retry_s
        Retry intervals for joining as a learner and for promotion.
    etcd_health_period_s
        Interval between etcd health checks, which are quorum reads.
    service_restart_s
        Delay before an exited service restarts (RestartInterval in Talos' runner/restart).
    etcd_leave_deadline_s
        Timeout for leaving etcd during a graceful reset.
    trustd_retry_s
        Retry interval for a worker's certificate request to a control-plane node.
    proxy_timeout_s
        Timeout for a call that is proxied to another machine.
    discovery_ttl_s, discovery_refresh_s
        Lifetime and refresh interval of a discovery service entry.
    omni_poll_s
        Interval at which Omni polls its machines.
    omni_drain_s, omni_retry_s
        Omni's drain timeout during an upgrade, and its retry interval after a failure.
    omni_orphan_s
        Interval between etcd member audits. A member with no machine in two consecutive audits is removed.
    siderolink_retry_s
        Retry interval for joining Omni.
    """

    boot_s: float = 1.0
    install_s: float = 1.0
    shutdown_s: float = 0.3
    etcd_join_retry_s: float = 0.5
    etcd_promote_retry_s: float = 0.5
    etcd_health_period_s: float = 1.0
    service_restart_s: float = 5.0
    etcd_leave_deadline_s: float = 15.0
    trustd_retry_s: float = 0.5
    proxy_timeout_s: float = 3.0
    discovery_ttl_s: float = 1800.0
    discovery_refresh_s: float = 900.0
    omni_poll_s: float = 0.5
    omni_drain_s: float = 30.0
    omni_retry_s: float = 3.0
    omni_orphan_s: float = 6.0
    siderolink_retry_s: float = 0.5
    kubespan: KubeSpanTimings = field(default_factory=lambda: KubeSpanTimings().scaled(0.1))
    static_pod_poll_s: float = 2.0
