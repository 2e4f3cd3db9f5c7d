"""The report of a Talos node without a Kubernetes API takes its boot, arguments and version from the bundle."""

import meshlab

FILES = {
    "dmesg.log": "kern:  notice: [2026-05-04T06:20:00.0Z]: Linux version 6.12.1-talos (root@buildkitsandbox)\n",
    "service-logs/etcd.log": (
        "2026-05-04 06:23:00.000000 C | etcdserver: \x1b[31mwalpb: crc mismatch\x1b[0m\n"
    ),
    "resources/members.cluster.talos.dev.yaml": (
        "metadata:\n    type: Members.cluster.talos.dev\n    id: cp-1\n"
        "spec:\n    hostname: cp-1\n    machineType: controlplane\n    addresses: [10.0.0.2]\n"
    ),
    "resources/apiserverconfigs.kubernetes.talos.dev.yaml": (
        "metadata:\n    type: APIServerConfigs.kubernetes.talos.dev\n    id: kube-apiserver\n"
        "    updated: 2026-05-04T06:21:00Z\n"
        "spec:\n    image: registry.k8s.io/kube-apiserver:v1.35.0\n    extraArgs:\n        feature-gates: Typo=true\n"
    ),
}


def test_bundle_supplies_changes_and_version(tmp_path):
    for name, text in FILES.items():
        path = tmp_path / "bundle/10.0.0.2" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    incident = meshlab.load_incident(tmp_path / "bundle")

    changes = incident.changes().set_index("action")
    assert "--feature-gates=Typo=true" in changes.loc["edit", "description"]
    assert set(changes["description"]) <= set(incident.timeline()["description"])
    assert list(changes.index) == ["edit", "reboot"]
    assert incident.topology.versions.kubernetes == "v1.35.0"
    report = incident.with_cause("A bad disk", fault="unknown", evidence="etcd.log:1").report(
        tmp_path / "report.md"
    )
    assert "crc mismatch" in report.read_text() and "[31m" not in report.read_text()
