"""A separate package adds a chain client."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from meshlab.base.environment.plugins import Plugin
from meshlab.model import MeshlabError, Workload
from meshlab.model.chains import settings
from meshlab.model.profiles import client_plugins
from meshlab.model.profiles.deployment import NodeSettings
from meshlab.model.profiles.geth import GETH

EXAMPLE = Path(__file__).parents[1] / "data/example-client/basalt_client.py"
USE_CLIENT = """
import json, pathlib, subprocess, sys
import meshlab

cluster = meshlab.load("hardened").add_machine("worker-7", like="worker-5")
cluster = cluster.add_workload("other", like="ethereum", machines=["worker-7"], image="example/basalt:v1.0.0")
cluster = cluster.update("hardened", backups={"url": "s3://acme/prod", "region": "us-east-1"})
cluster.update("other", client="basalt").save("cluster.yaml")
subprocess.run([sys.executable, "-m", "meshlab", "export", "cluster.yaml", "-o", "out"], check=True, stdout=2)
print(json.dumps({
    "review": [(item.rule, item.components, item.message) for item in cluster.review()],
    "capacity": cluster.capacity(samples=100).to_dict(),
    "files": {str(path): path.read_text() for path in pathlib.Path("out").rglob("*.yaml")},
}, default=str))
"""


@pytest.fixture(scope="module")
def basalt():
    names = {}
    exec(EXAMPLE.read_text(), names)
    return names["BASALT"]


@pytest.mark.long
def test_a_client_of_a_plugin_is_reviewed_sized_deployed_and_monitored(tmp_path):
    assert len(EXAMPLE.read_text().splitlines()) < 100
    (tmp_path / EXAMPLE.name).write_text(EXAMPLE.read_text())
    (metadata := tmp_path / "basalt-1.0.dist-info").mkdir()
    (metadata / "METADATA").write_text("Metadata-Version: 2.1\nName: basalt\nVersion: 1.0\n")
    (metadata / "entry_points.txt").write_text(
        "[meshlab.chain_clients]\nabsent = no_such_module:CLIENT\nbasalt = basalt_client:BASALT\n"
    )
    environment = os.environ | {"PYTHONPATH": str(tmp_path)}
    result = subprocess.run(
        [sys.executable, "-c", USE_CLIENT], cwd=tmp_path, env=environment, capture_output=True, text=True
    )
    assert result.returncode == 0, result.stderr
    answers = json.loads(result.stdout)

    [(components, message)] = [rest for rule, *rest in answers["review"] if rule == "chain-client-memory"]
    assert components == ["other"] and "basalt" in message
    assert any(rule == "plugin-failed" and "absent" in message for rule, _, message in answers["review"])

    needs = {row["workload"]: row for row in answers["capacity"]["needs"]}
    assert needs["other"]["runs"].startswith("basalt 1.0.0")
    assert needs["other"]["memory"]["least"] == (42 + 14) * 2**30

    files = answers["files"]
    [manifests] = [text for text in files.values() if "image: example/basalt:v1.0.0" in text]
    memory = f"memory: {(48 - 14) * 1024}Mi"  # The pod's memory without Lighthouse's minimum.
    for text in ("https://mainnet.basalt.example", "hostPort: 31313", memory, "basalt head"):
        assert text in manifests
    assert "basalt_head" in files["out/prometheus/rules.yaml"]
    assert "metrics-other.chains.svc.cluster.local:7070" in files["out/prometheus/scrape.yaml"]
    assert "metrics-other.chains.svc.cluster.local:6060" not in files["out/prometheus/scrape.yaml"]


@pytest.mark.parametrize(
    "change",
    [
        {"role": "vault"},
        {"name": "sidecar"},
        {"program": "Basalt 2"},
        {"images": "basalt"},
        {"port": 9999},
        {"api_ports": ()},
        {"image": "example/basalt"},
        {"head_command": ""},
        {"data_path": "/data"},
        {"data_path": "/data/*"},
        {"metrics": None},
        {"minimums": {"memory": float("nan")}},
    ],
    ids=str,
)
def test_an_unusable_client_is_refused(basalt, change):
    assert client_plugins._to_client(basalt).images == ("basalt",)
    with pytest.raises(MeshlabError, match=f"`{next(iter(change))}`"):
        client_plugins._to_client(basalt._replace(**change))


@pytest.mark.parametrize("field", ["program", "images", "data_path", "metrics"])
def test_a_client_cannot_take_what_another_has(basalt, field):
    assert not client_plugins._find_conflict(basalt, [GETH])
    assert client_plugins._find_conflict(basalt._replace(**{field: getattr(GETH, field)}), [GETH])


def test_a_client_whose_plugin_fails_is_not_deployed(basalt):
    plugin, broken = Plugin("basalt"), basalt._replace(configure=lambda node: node.files["absent"])
    with pytest.raises(ValueError, match="KeyError"):
        client_plugins._configure(plugin, broken, NodeSettings("mainnet", "full", {}, {}))


def test_wrong_ports_are_answered_with_the_right_ones(basalt):
    with pytest.raises(MeshlabError, match=r"port=8545.*'websocket', port=8546"):
        client_plugins._to_client(basalt._replace(api_ports=()))


@pytest.mark.parametrize(
    ("key", "remedy"),
    [("image", {"client": "geth"}), ("consensus_image", {"consensus_client": "lighthouse"})],
)
def test_an_unknown_image_is_not_deployed_as_the_default_while_a_plugin_fails(monkeypatch, key, remedy):
    known = Workload(name="rpc", role="ethereum", image="ethereum/client-go:v1.17.12")
    unknown = replace(known, **{key: "example/acme:v1.0.0"})
    assert settings.configure_node(unknown, Path()).arguments
    monkeypatch.setattr(settings, "list_plugin_failures", lambda: ["plug-in acme failed"])
    with pytest.raises(settings.UnsupportedChainSettings, match="plug-in acme"):
        settings.configure_node(unknown, Path())
    for workload in (known, replace(unknown, **remedy)):
        assert settings.configure_node(workload, Path()).arguments
