"""Tests of findings for DNS failures, rejected certificates and unreachable external services."""

from __future__ import annotations

import json

import pytest
from found_in import faults, found

from meshlab.incident.detect import certificates, outside


def vault(second: int, text: str, level: str = "ERROR") -> str:
    return f"2026-05-02T03:04:{second:02}.120Z [{level}]{' ' * (6 - len(level))}{text}\n"


def talos(second: int, controller: str, message: str, error: str) -> str:
    fields = f'{{"component": "controller-runtime", "controller": "{controller}", "error": "{error}"}}'
    return f"192.0.2.7: user: warning: [2026-05-02T03:04:{second:02}.12Z]: [talos] {message} {fields}\n"


def asks(second: int, pod: str) -> str:
    target = f"{{Voter {pod} {pod}.vault-internal:8201}}"
    error = f"dial tcp: lookup {pod}.vault-internal on 192.0.2.53:53: no such host"
    return vault(second, f'storage.raft: failed to make requestVote RPC: target="{target}" error="{error}"')


def test_one_name_that_is_gone_tells_of_its_pod_and_several_of_the_name_server() -> None:
    (several,) = found(outside.unresolved, {"vault-0.log": asks(1, "vault-1") + asks(2, "vault-2")})
    assert "cannot resolve vault-1.vault-internal and vault-2.vault-internal" in several.text
    (single,) = found(outside.unresolved, {"vault-0.log": asks(1, "vault-1") + asks(2, "vault-1")})
    assert (several.fault, single.fault) == ("", "name-gone")


@pytest.mark.parametrize(
    ("controller", "message", "error", "service"),
    [
        ("cluster.DiscoveryServiceController", "hello failed", "rpc error: i/o timeout", "discovery"),
        ("time.SyncController", "time query error", "read udp: i/o timeout", "time-server"),
        ("network.OperatorSpecController", "DHCP request/renew failed", "no matching response", "dhcp"),
    ],
)
def test_a_service_outside_of_the_cluster_is_known_by_who_asks_it(
    controller: str, message: str, error: str, service: str
) -> None:
    (finding,) = found(faults("outside-away"), {"dmesg.txt": talos(1, controller, message, error)})
    assert (finding.kind, finding.component) == ("provider-away", service)


def test_a_machine_without_a_network_is_told_from_a_service_that_is_away() -> None:
    error = "lookup time.example on 192.0.2.53:53: dial udp {}:53: connect: network is unreachable"
    lost = talos(1, "time.SyncController", "failed looking up", error.format("192.0.2.53"))
    after = lost.replace("03:04:", "03:06:")
    (finding,) = found([faults("outside-away"), outside.unconnected], {"dmesg.txt": lost + after})
    assert (finding.fault, finding.component) == ("no-way-out", "192.0.2.7")
    detectors = [faults("outside-away"), outside.unconnected, outside.unresolved]
    assert not found(detectors, {"dmesg.txt": lost}), "normal during a boot"
    assert not found(detectors, {"dmesg.txt": lost + lost.replace("03:04:", "05:04:")}), "two separate boots"
    ipv6 = talos(1, "time.SyncController", "failed looking up", error.format("[2001:db8::1]"))
    assert not found(outside.unconnected, {"dmesg.txt": ipv6 + ipv6.replace("03:04:", "03:06:")})


def test_what_a_cluster_asks_of_itself_is_not_outside() -> None:
    line = talos(1, "k8s.NodeApplyController", "controller failed", "dial tcp 192.0.2.9:6443: i/o timeout")
    assert not found(faults("outside-away"), {"dmesg.txt": line})


def test_an_address_that_is_asked_once_is_no_finding() -> None:
    line = "E0502 03:04:05.120301       1 reflector.go:140] Failed to watch: dial tcp 192.0.2.9:443: i/o timeout\n"
    assert not found(outside.unanswered, {"operator.log": line})
    (finding,) = found(outside.unanswered, {"operator.log": line + line.replace("04:05", "05:05")})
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
def test_why_a_certificate_is_refused_decides_what_helps(error: str, fault: str) -> None:
    line = vault(
        1, f'core: join attempt failed: error="error during raft bootstrap init call: x509: {error}"'
    )
    (finding,) = found(
        faults("certificate", "certificate-name", "certificate-authority"), {"vault-1.log": line}
    )
    assert (finding.component, finding.kind, finding.fault) == ("vault-1", "certificate", fault)


def etcd(error: str) -> str:
    return (
        f'{{"level":"warn","ts":"2026-05-02T03:04:05.120Z","msg":"rejected connection","error":"{error}"}}\n'
    )


def test_who_shows_a_certificate_does_not_know_why_it_is_refused() -> None:
    (finding,) = found(certificates.shown, {"etcd-m-1.log": etcd("remote error: tls: bad certificate")})
    assert finding.fault == "certificate-shown"


def test_a_connection_that_is_closed_without_a_word_is_a_check_and_no_fault() -> None:
    (finding,) = found(outside.probes, {"etcd-m-1.log": etcd("EOF")})
    assert (finding.kind, finding.state) == ("probe", None)
    assert not found(outside.probes, {"etcd-m-1.log": etcd("remote error: tls: bad certificate")})


@pytest.mark.parametrize("stamp", ["", "2026/05/02 03:04:05 ", "2026-05-02T03:04:05.181Z "])
def test_a_name_server_that_asks_itself_is_no_name_that_is_gone(stamp: str) -> None:
    lines = f"{stamp}[INFO] CoreDNS-1.5.0\n{stamp}[FATAL] plugin/loop: Loop (127.0.0.1:3 -> :53) detected\n"
    (finding,) = found(faults("dns-loop", "dns", "name-gone"), {"log.txt": lines})
    assert (finding.component, finding.fault) == ("coredns", "dns-loop")


@pytest.mark.parametrize(
    ("connected", "renewed", "named"),
    [("false", "03:09", ["worker-1"]), ("false", "02:59", []), ("true", "03:09", [])],
    ids=["running", "possibly powered off", "connected"],
)
def test_a_machine_that_omni_calls_disconnected_has_lost_its_tunnel_only_if_it_is_heard_of_later(
    connected: str, renewed: str, named: list[str]
) -> None:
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
    findings = found(outside.disconnected, {"machines.yaml": status, "leases.json": json.dumps(lease)})
    assert [finding.component for finding in findings if finding.fault == "omni-link"] == named
