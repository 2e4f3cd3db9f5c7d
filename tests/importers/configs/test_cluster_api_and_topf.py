"""Import of Cluster API templates and topf configurations."""

from __future__ import annotations

from pathlib import Path

import pytest

from meshlab.importers import import_design
from meshlab.importers.interface import Imported
from meshlab.model import InputError
from support.cluster_templates import CLUSTER, TOPF


def import_files(folder: Path, files: dict[str, str]) -> Imported:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return import_design(folder / next(iter(files)))


def test_cluster_api_counts_types_and_zones(tmp_path: Path) -> None:
    values = "export NAME=fjord\nexport MASTERS=3\n"
    result = import_files(tmp_path, {"capi.yaml": CLUSTER, "capi.env": values})
    cluster = result.topology
    assert (cluster.name, cluster.networks.pods, cluster.versions.kubernetes) == (
        "fjord",
        "10.60.0.0/16",
        "v1.35.2",
    )
    assert [m.zone for m in cluster.control_plane] == ["eu-north-1a", "eu-north-1b", "eu-north-1a"]
    assert {(m.instance_type, m.disks[0].size) for m in cluster.machines} == {("c7g.large", 80 * 2.0**30)}
    assert cluster.overlay is not None
    assert len(cluster.workers) == 1
    assert any(gap.field == "machines" and "replica count" in gap.text for gap in result.gaps)
    assert any("WORKERS" in line and "capi.env" in line for line in cluster.left_out)


def test_hcloud_provider_maps_to_hetzner_site(tmp_path: Path) -> None:
    text = CLUSTER.replace("AWS", "HCloud").replace("region: eu-north-1, ", "")
    [site] = import_files(tmp_path, {"capi.yaml": text}).topology.sites
    assert (site.place, site.provider) == ("cloud", "hetzner")


def test_topf_patch_order_and_templates(tmp_path: Path) -> None:
    patches = {
        "all/01.yaml.tpl": 'cluster: {network: {podSubnets: ["{{ .Data.pods }}"]}}\n',
        "all/02.yaml": "machine: {sysctls: {vm.swappiness: 10}}\n",
        "worker/01.yaml": "machine: {sysctls: {vm.swappiness: 20}}\n",
        "node/kelp/01.yaml.tpl": "machine:\n  nodeLabels:\n    topology.kubernetes.io/region: {{ .Node.Data.rack }}\n",
        "control-plane/01.yaml.tpl": (
            "cluster:\n  apiServer:\n    certSANs:\n{{ range .Data.names }}      - {{ . }}\n{{ end }}"
            "  allowSchedulingOnControlPlanes: true\n"
        ),
    }
    cluster = import_files(tmp_path, {"topf.yaml": TOPF, **patches}).topology
    assert (cluster.name, cluster.networks.pods, cluster.settings.allow_scheduling) == (
        "reef",
        "10.70.0.0/16",
        True,
    )
    assert {m.name: (m.role, m.address, m.sysctls) for m in cluster.machines} == {
        "coral": ("control-plane", "10.7.0.11", ("vm.swappiness=10",)),
        "kelp": ("worker", "10.7.0.12", ("vm.swappiness=20",)),
    }
    assert cluster.machine("kelp").site == "west"
    assert any("control-plane/01.yaml.tpl" in line and "topf render" in line for line in cluster.left_out)


@pytest.mark.parametrize("node", ["host: kelp, role: elsewhere", "host: ../elsewhere, role: worker"])
def test_topf_prevents_path_traversal(node: str, tmp_path: Path) -> None:
    text = TOPF[: TOPF.index("  - ")] + f"  - {{{node}, ip: 10.7.0.12}}\n"
    patches = {"elsewhere/01.yaml": "machine: {sysctls: {vm.swappiness: 20}}\n", "node/kelp/02.yaml": ""}
    assert import_files(tmp_path, {"topf.yaml": text, **patches}).topology.machines[0].sysctls == ()


def test_variable_expansion_is_limited(tmp_path: Path) -> None:
    lines = "".join(f"A{i}={f'${{A{i - 1}}}' * 100}\n" for i in range(1, 6))
    with pytest.raises(InputError, match="variable substitution"):
        import_files(tmp_path, {"capi.yaml": CLUSTER, "capi.env": f"A0=1234567890\n{lines}NAME=${{A5}}\n"})


def test_installer_platform_determines_site_type(tmp_path: Path) -> None:
    text = """machine:
  type: worker
  install: {{image: "factory.talos.dev/{0}-installer/0123abcd:v1.12.4"}}
  nodeLabels: {{topology.kubernetes.io/region: eu-west-1}}
"""
    places = [
        import_files(tmp_path, {f"{p}.yaml": text.format(p)}).topology.sites[0].place
        for p in ("metal", "aws", "hcloud")
    ]
    assert places == ["datacentre", "aws-region", "cloud"]
