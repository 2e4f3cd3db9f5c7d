"""Test the write probe and pod proxy against the emulated Kubernetes API, before and after etcd is killed."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from fakes.kubelab import Lab
from meshlab.incident.collect.observe.api_client import ApiProbeClient
from meshlab.incident.collect.observe.live_probes import PodLine, WriteProbe
from meshlab.incident.collect.observe.probes import NoPath, Refused, Silent
from meshlab.live.secret import Secret


def test_a_write_is_answered_until_etcd_dies_and_pods_are_then_not_known(tmp_path: Path) -> None:
    with Lab(tmp_path / "lab", nodes=()) as lab:
        kubeconfig = Secret(json.dumps(lab.kubeconfig()), name="kubeconfig")
        client = ApiProbeClient({"n1": "127.0.0.1"}, kubeconfig, port=lab.servers[0].port, patience_s=20.0)
        try:
            probe = WriteProbe(client)
            assert probe.ask() == {"endpoint": "n1"}
            first = client.ask(
                "GET", "/apis/coordination.k8s.io/v1/namespaces/meshlab-observer/leases/observer"
            ).data
            assert probe.ask() == {"endpoint": "n1"}
            second = client.ask(
                "GET", "/apis/coordination.k8s.io/v1/namespaces/meshlab-observer/leases/observer"
            ).data
            assert first["spec"]["renewTime"] < second["spec"]["renewTime"]
            with pytest.raises(Refused, match="no such pod"):
                PodLine(client, "default", "nobody-0", 8200).ask("GET", "/")
            lab.kill_etcd()
            with pytest.raises((Refused, Silent)):
                probe.ask()
            with pytest.raises((NoPath, Silent)):
                PodLine(client, "default", "nobody-0", 8200).ask("GET", "/")
        finally:
            client.close()
