"""Test the write probe and pod proxy against the emulated Kubernetes API, before and after etcd is killed."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from fakes.kubelab import KubeLab
from meshlab.incident.collect.observe.api_client import ApiProbeClient
from meshlab.incident.collect.observe.live_probes import PodProxyClient, WriteProbe
from meshlab.incident.collect.observe.probes import NoResponseError, ProbePathError, ProbeRefusedError
from meshlab.live.secret import Secret


def test_probes_fail_after_etcd_is_killed(tmp_path: Path) -> None:
    with KubeLab(tmp_path / "lab", nodes=()) as lab:
        kubeconfig = Secret(json.dumps(lab.kubeconfig()), name="kubeconfig")
        client = ApiProbeClient({"n1": "127.0.0.1"}, kubeconfig, port=lab.servers[0].port, timeout_s=20.0)
        try:
            probe = WriteProbe(client)
            assert probe.ask() == {"endpoint": "n1"}
            first = client.request(
                "GET", "/apis/coordination.k8s.io/v1/namespaces/meshlab-observer/leases/observer"
            ).data
            assert probe.ask() == {"endpoint": "n1"}
            second = client.request(
                "GET", "/apis/coordination.k8s.io/v1/namespaces/meshlab-observer/leases/observer"
            ).data
            assert first["spec"]["renewTime"] < second["spec"]["renewTime"]
            with pytest.raises(ProbeRefusedError, match="no such pod"):
                PodProxyClient(client, "default", "nobody-0", 8200).request("GET", "/")
            lab.kill_etcd()
            with pytest.raises((ProbeRefusedError, NoResponseError)):
                probe.ask()
            with pytest.raises((ProbePathError, NoResponseError)):
                PodProxyClient(client, "default", "nobody-0", 8200).request("GET", "/")
        finally:
            client.close()
