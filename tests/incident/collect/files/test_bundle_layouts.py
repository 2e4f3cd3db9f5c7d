"""Test inferring a file's origin from tool-generated paths and user-chosen names."""

from __future__ import annotations

import re

import pytest

from meshlab.incident.collect.files.layouts import LAYOUTS, MAX_NAME_LENGTH, infer_origin
from support.clock import WAIT_TIMEOUT_S

HASH = "0123456789abcdef" * 4
CASES = f"""
support.zip/10.20.1.11/dmesg.log
    machine=10.20.1.11, talosctl dmesg
support-prod.zip/10.20.1.11/controller-runtime.log
    machine=10.20.1.11 program=controller-runtime, talosctl logs controller-runtime
old.zip/10.20.1.11/kubelet.log
    machine=10.20.1.11 program=kubelet, talosctl logs kubelet
old.zip/10.20.1.11/kubelet.state
    machine=10.20.1.11 program=kubelet, talosctl service kubelet
old.zip/10.20.1.11/kube-system/coredns-exited.log
    machine=10.20.1.11 namespace=kube-system container=coredns, talosctl logs --kubernetes
support/cp-1/service-logs/etcd.log
    machine=cp-1 program=etcd, talosctl logs etcd
support/cp-1/service-logs/etcd.state
    machine=cp-1 program=etcd, talosctl service etcd
s.zip/fd00::1/kubernetes-logs/kube-system/kube-apiserver-exited.log
    machine=fd00::1 namespace=kube-system container=kube-apiserver, talosctl logs --kubernetes
s.zip/10.20.1.11/resources/links.net.talos.dev.yaml
    machine=10.20.1.11, talosctl get links.net.talos.dev -o yaml
s.zip/10.20.1.11/processes
    machine=10.20.1.11, talosctl processes
s.zip/10.20.1.11/summary
    machine=10.20.1.11, talosctl version
s.zip/10.20.1.11/io
    machine=10.20.1.11, talosctl support
s.zip/kubernetesResources/nodes.yaml
    kubectl get nodes -o yaml
s.zip/kubernetesResources/systemPods.yaml
    kubectl get pods -n kube-system -o yaml
s.zip/omni/machine-logs/1b2c.log
    machine=1b2c, omnictl machine-logs 1b2c
s.zip/omni/resources/Clusters.omni.sidero.dev-prod.yaml
    omnictl get Clusters -o yaml
mg.tgz/sha/namespaces/openshift-etcd/pods/etcd-0/etcd/etcd/logs/previous.log
    namespace=openshift-etcd pod=etcd-0 container=etcd, oc logs
mg/namespaces/a/pods/b/c/c/logs/rotated/0.log.20261027-082023
    namespace=a pod=b container=c, oc logs
mg/namespaces/default/core/events.yaml
    namespace=default, oc get events -o yaml
mg/cluster-scoped-resources/core/nodes/m-0.example.org.yaml
    machine=m-0.example.org, oc get node m-0.example.org -o yaml
mg/host_service_logs/masters/kubelet_service.log
    program=kubelet, oc adm node-logs -u kubelet
mg/audit_logs/kube-apiserver/m-0-audit-2026-10-27T08-20-23.123.log
    machine=m-0 program=kube-apiserver, oc adm node-logs
mg/static-pods/kube-apiserver/m-0-termination.log
    machine=m-0 program=kube-apiserver, oc adm node-logs
mg/etcd_info/member_list.json
    etcdctl member list -w json
cg/namespaces/kube-system/v1/pod/etcd-m/etcd/current.log
    namespace=kube-system pod=etcd-m container=etcd, kubectl logs
cg/namespaces/vault/apps-v1/statefulset/vault.yaml
    namespace=vault, kubectl get statefulset -o yaml
var/log/pods/vault_vault-0_0a1b2c3d-0000-4000-8000-0123456789ab/vault/3.log.20260101-000000
    namespace=vault pod=vault-0 container=vault
var/log/containers/etcd-m_kube-system_etcd-{HASH}.log
    namespace=kube-system pod=etcd-m container=etcd
dump/kube-system/etcd-master-1/logs.txt
    namespace=kube-system pod=etcd-master-1, kubectl logs
dump/default/events.json
    namespace=default, kubectl get events -o json
vault-0.log
    pod=vault-0 program=vault
solana-0-previous.log
    pod=solana-0 program=solana
coredns-7db6d8ff4d-x2b9k_coredns.log
    pod=coredns-7db6d8ff4d-x2b9k container=coredns
talosctl-dmesg-master-1.log
    machine=master-1, talosctl dmesg
talosctl-logs-etcd.txt
    program=etcd, talosctl logs etcd
etcd-master-1.log
    machine=master-1 program=etcd
logs/kube-apiserver-master-2-json.log
    machine=master-2 program=kube-apiserver
etcd-ip-10-20-1-11.eu-west-1.compute.internal.log
    machine=ip-10-20-1-11.eu-west-1.compute.internal program=etcd
journal-10.20.1.11-2026-03-04.log
    machine=10.20.1.11 program=journal
kubelet-worker-3 (1).log.2
    machine=worker-3 program=kubelet
kubespanpeerstatuses-master-1.yaml
    machine=master-1, talosctl get kubespanpeerstatuses
"""
NAMES = CASES.split("\n")[1:-1:2]
EXPECTED_ORIGINS = CASES.split("\n")[2::2]


@pytest.mark.parametrize(("name", "expected"), list(zip(NAMES, EXPECTED_ORIGINS, strict=True)))
def test_origin_and_command_are_inferred(name: str, expected: str) -> None:
    origin = dict(infer_origin(name)[0])
    command = origin.pop("command", "")
    parts = " ".join(f"{key}={value}" for key, value in origin.items())
    assert ", ".join(filter(None, (parts, command))) == expected.strip()


UNINFORMATIVE_NAMES = """
paste.md  audit.log  ccm.txt  journal.export  logs/dmesg.log  member-list-before.txt
etcd-members.txt  etcd-2026-01-13.log  etcd-v3.5.log  etcd-endpoint-status-2.txt
"""


@pytest.mark.parametrize("name", UNINFORMATIVE_NAMES.split())
def test_uninformative_name_has_no_origin(name: str) -> None:
    assert infer_origin(name) == ({}, False)


def test_every_layout_has_a_case() -> None:
    """An unmatched layout is either untested or shadowed by an earlier one."""

    def find_pattern(name: str) -> str:
        return next(layout.path for layout in LAYOUTS if re.search(rf"(?:^|/){layout.path}$", name))

    assert {layout.path for layout in LAYOUTS} == {find_pattern(name) for name in NAMES}


@pytest.mark.timeout(WAIT_TIMEOUT_S)
@pytest.mark.parametrize("piece", ["a-", "a1.", "-1", "x/", "1"])
def test_long_names_match_quickly(piece: str) -> None:
    """Archive member names can be any length. Backtracking over a million characters would take days."""
    for start in ("", "etcd-", "vault-0"):
        infer_origin((start + piece * MAX_NAME_LENGTH)[:MAX_NAME_LENGTH])
        infer_origin(start + piece * 10**6)
