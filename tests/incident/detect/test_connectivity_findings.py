"""Tests of findings for DNS failures, rejected certificates and unreachable external services."""

from __future__ import annotations

import json

import pytest
from detector_harness import make_detector, run_detectors

from meshlab.incident.detect import clocks, connectivity


def make_vault_line(second: int, text: str, level: str = "ERROR") -> str:
    return f"2026-05-02T03:04:{second:02}.120Z [{level}]{' ' * (6 - len(level))}{text}\n"


def make_talos_line(second: int, controller: str, message: str, error: str) -> str:
    fields = f'{{"component": "controller-runtime", "controller": "{controller}", "error": "{error}"}}'
    return f"192.0.2.7: user: warning: [2026-05-02T03:04:{second:02}.12Z]: [talos] {message} {fields}\n"


def make_lookup_error(second: int, pod: str) -> str:
    target = f"{{Voter {pod} {pod}.vault-internal:8201}}"
    error = f"dial tcp: lookup {pod}.vault-internal on 192.0.2.53:53: no such host"
    return make_vault_line(
        second, f'storage.raft: failed to make requestVote RPC: target="{target}" error="{error}"'
    )


def test_single_missing_name_differs_from_dns_outage() -> None:
    (several,) = run_detectors(
        connectivity.detect_dns_failures,
        {"vault-0.log": make_lookup_error(1, "vault-1") + make_lookup_error(2, "vault-2")},
    )
    assert "cannot resolve vault-1.vault-internal and vault-2.vault-internal" in several.text
    (single,) = run_detectors(
        connectivity.detect_dns_failures,
        {"vault-0.log": make_lookup_error(1, "vault-1") + make_lookup_error(2, "vault-1")},
    )
    assert (several.fault, single.fault) == ("", "name-gone")


@pytest.mark.parametrize(
    ("controller", "message", "error", "service"),
    [
        ("cluster.DiscoveryServiceController", "hello failed", "rpc error: i/o timeout", "discovery"),
        ("time.SyncController", "time query error", "read udp: i/o timeout", "time-server"),
        ("network.OperatorSpecController", "DHCP request/renew failed", "no matching response", "dhcp"),
    ],
)
def test_controller_identifies_external_service(
    controller: str, message: str, error: str, service: str
) -> None:
    (finding,) = run_detectors(
        make_detector("outside-away"), {"dmesg.txt": make_talos_line(1, controller, message, error)}
    )
    assert (finding.kind, finding.component) == ("provider-away", service)


def test_missing_ipv6_route_is_not_a_silent_destination() -> None:
    def detect(error: str) -> list[str]:
        log = "".join(make_talos_line(second, "network.Other", "request failed", error) for second in (1, 9))
        findings = run_detectors(connectivity.detect_unreachable_destinations, {"dmesg.txt": log})
        return [finding.text for finding in findings]

    assert detect("dial udp [2001:db8::1]:53: connect: network is unreachable") == []
    (unrouted,) = detect("dial tcp [2001:db8::1]:443: connect: network is unreachable")
    (silent,) = detect("dial tcp [2001:db8::1]:443: i/o timeout")
    assert "no IPv6 route" in unrouted and "no IPv6 route" not in silent


def test_missing_route_differs_from_service_outage() -> None:
    error = "lookup time.example on 192.0.2.53:53: dial udp {}:53: connect: network is unreachable"
    lost = make_talos_line(1, "time.SyncController", "failed looking up", error.format("192.0.2.53"))
    after = lost.replace("03:04:", "03:06:")
    (finding,) = run_detectors(
        [make_detector("outside-away"), connectivity.detect_missing_routes], {"dmesg.txt": lost + after}
    )
    assert (finding.fault, finding.component) == ("no-way-out", "192.0.2.7")
    detectors = [
        make_detector("outside-away"),
        connectivity.detect_missing_routes,
        connectivity.detect_dns_failures,
    ]
    assert not run_detectors(detectors, {"dmesg.txt": lost}), "normal during a boot"
    assert not run_detectors(detectors, {"dmesg.txt": lost + lost.replace("03:04:", "05:04:")}), (
        "two separate boots"
    )
    ipv6 = make_talos_line(1, "time.SyncController", "failed looking up", error.format("[2001:db8::1]"))
    assert not run_detectors(
        connectivity.detect_missing_routes, {"dmesg.txt": ipv6 + ipv6.replace("03:04:", "03:06:")}
    )


def test_api_server_is_not_an_external_service() -> None:
    line = make_talos_line(
        1, "k8s.NodeApplyController", "controller failed", "dial tcp 192.0.2.9:6443: i/o timeout"
    )
    assert not run_detectors(make_detector("outside-away"), {"dmesg.txt": line})


def test_single_timeout_is_ignored() -> None:
    line = "E0502 03:04:05.120301       1 reflector.go:140] Failed to watch: dial tcp 192.0.2.9:443: i/o timeout\n"
    assert not run_detectors(connectivity.detect_unreachable_destinations, {"operator.log": line})
    (finding,) = run_detectors(
        connectivity.detect_unreachable_destinations, {"operator.log": line + line.replace("04:05", "05:05")}
    )
    assert (finding.component, finding.kind) == ("192.0.2.9", "timeout")


@pytest.mark.parametrize(
    ("error", "fault"),
    [
        ("certificate is valid for vault.example, not vault-0.vault-internal", "certificate-name"),
        ("certificate signed by unknown authority", "certificate-authority"),
        ("certificate has expired or is not yet valid: current time 2026-05-02T03:04:05Z is after"
         " 2026-05-01T00:00:00Z", ""),
    ],
)  # fmt: skip
def test_certificate_error_determines_fault(error: str, fault: str) -> None:
    line = make_vault_line(
        1, f'core: join attempt failed: error="error during raft bootstrap init call: x509: {error}"'
    )
    (finding,) = run_detectors(
        make_detector("certificate", "certificate-name", "certificate-authority"), {"vault-1.log": line}
    )
    assert (finding.component, finding.kind, finding.fault) == ("vault-1", "certificate", fault)


def make_etcd_rejection(error: str) -> str:
    return (
        f'{{"level":"warn","ts":"2026-05-02T03:04:05.120Z","msg":"rejected connection","error":"{error}"}}\n'
    )


def test_remote_tls_alert_is_a_generic_rejection() -> None:
    (finding,) = run_detectors(
        clocks.detect_rejected_certificates,
        {"etcd-m-1.log": make_etcd_rejection("remote error: tls: bad certificate")},
    )
    assert finding.fault == "certificate-shown"


def test_eof_before_handshake_is_a_health_check() -> None:
    (finding,) = run_detectors(
        connectivity.detect_tcp_health_checks, {"etcd-m-1.log": make_etcd_rejection("EOF")}
    )
    assert (finding.kind, finding.state) == ("probe", None)
    assert not run_detectors(
        connectivity.detect_tcp_health_checks,
        {"etcd-m-1.log": make_etcd_rejection("remote error: tls: bad certificate")},
    )


@pytest.mark.parametrize("timestamp", ["", "2026/05/02 03:04:05 ", "2026-05-02T03:04:05.181Z "])
def test_coredns_loop_is_detected(timestamp: str) -> None:
    lines = f"{timestamp}[INFO] CoreDNS-1.5.0\n{timestamp}[FATAL] plugin/loop: Loop (127.0.0.1:3 -> :53) detected\n"
    (finding,) = run_detectors(make_detector("dns-loop", "dns", "name-gone"), {"log.txt": lines})
    assert (finding.component, finding.fault) == ("coredns", "dns-loop")


@pytest.mark.parametrize(
    ("connected", "renewed", "named"),
    [("false", "03:09", ["worker-1"]), ("false", "02:59", []), ("true", "03:09", [])],
    ids=["running", "possibly powered off", "connected"],
)
def test_lost_omni_link_requires_later_lease_renewal(connected: str, renewed: str, named: list[str]) -> None:
    status = f"""metadata:
    namespace: default
    type: MachineStatuses.omni.sidero.dev
    id: 0b0f3c1e-7d0c-4b53-9a55-0d2f5a6c1e21
    updated: 2026-05-02T03:04:00Z
    labels:
        omni.sidero.dev/hostname: worker-1
spec:
    connected: {connected}
"""
    lease = {
        "apiVersion": "coordination.k8s.io/v1",
        "kind": "Lease",
        "metadata": {"name": "worker-1", "namespace": "kube-node-lease"},
        "spec": {"holderIdentity": "worker-1", "renewTime": f"2026-05-02T{renewed}:30.000000Z"},
    }
    findings = run_detectors(
        connectivity.detect_lost_omni_links, {"machines.yaml": status, "leases.json": json.dumps(lease)}
    )
    assert [finding.component for finding in findings if finding.fault == "omni-link"] == named
