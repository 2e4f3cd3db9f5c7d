"""A support bundle without a spec: state, episode selection, derived topology, replay and counterfactuals."""

from __future__ import annotations

import json
import shutil

import pytest
import yaml

from meshlab import load_incident
from meshlab.incident.report.from_logs.content import excerpt
from meshlab.incident.report.log_lines import format_log_line
from meshlab.incident.store.topology import collect_assumptions
from meshlab.model import MeshlabError, State

NODES = {"ash": "10.8.1.21", "birch": "10.8.2.21", "cedar": "10.8.3.21", "control-room": "10.8.1.22"}


def make_etcd_line(time, message, level="warn", **fields):
    return json.dumps({"level": level, "ts": f"2026-05-02T{time}.000Z", "msg": message, **fields})


SLOW = [
    make_etcd_line(f"09:1{n}:00", "slow fdatasync", took="4s", note="<img src=x> ``` \x1b[2J")
    for n in range(4)
]
FULL = [
    make_etcd_line("03:10:00", "alarm raised", alarm="NOSPACE"),
    make_etcd_line("03:15:00", "alarm disarmed", alarm="NOSPACE"),
]
ROUTINE = [make_etcd_line(f"{hour:02}:00:00", "compact tree index", "info") for hour in range(21)]


def make_node(name, address):
    labels = {"topology.kubernetes.io/zone": "eu-west-1" + " abc"[int(address.split(".")[2])]}
    labels |= {} if name == "control-room" else {"node-role.kubernetes.io/control-plane": ""}
    status = {
        "addresses": [{"type": "InternalIP", "address": address}],
        "conditions": [{"type": "Ready", "status": "True", "lastHeartbeatTime": "2026-05-02T20:00:00Z"}],
        "nodeInfo": {"kubeletVersion": "v1.32.1", "osImage": "Talos (v1.10.2)"},
    }
    return {"metadata": {"name": name, "labels": labels}, "status": status}


def make_resource(kind, identity, **spec):
    return {"metadata": {"type": f"{kind}.talos.dev", "id": identity}, "spec": spec}


def write_bundle(folder, documents):
    files = {name: yaml.safe_dump_all(content) for name, content in documents.items()}
    lines = sorted([*SLOW, *FULL, *ROUTINE], key=lambda line: json.loads(line)["ts"])
    for name, text in {**files, "10.8.1.21/service-logs/etcd.log": "\n".join(lines)}.items():
        (folder / "files" / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / "files" / name).write_text(text)
    return shutil.make_archive(str(folder / "support"), "zip", folder / "files")


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    folder = tmp_path_factory.mktemp("bundle")
    nodes = {"items": [make_node(*pair) for pair in NODES.items()]}
    nodes["metadata"] = {"resourceVersion": "7"}  # A list without it looks truncated.
    load_incident(write_bundle(folder, {"kubernetesResources/nodes.yaml": [nodes]}), store=folder / "store")
    return str(folder / "store")


def test_topology_is_derived_from_node_objects(store):
    topology = load_incident(store).topology
    assert {machine.name: machine.address for machine in topology.machines} == NODES
    assert topology.raft_group("etcd").voters == ("ash", "birch", "cedar")
    assert (topology.machine("birch").zone, topology.versions.talos) == ("eu-west-1b", "v1.10.2")
    assumed = {gap.partition(":")[0] for gap in collect_assumptions(topology)}
    assert {"voters", "overlay", "latency"} <= assumed and not {"role", "address", "talos"} & assumed


def test_talos_resources_suffice_when_kubernetes_is_down(tmp_path):
    roles = {"ash": "controlplane", "control-room": "worker"}
    resources = {
        "members": [
            make_resource("Members.cluster", n, addresses=[NODES[n]], machineType=r) for n, r in roles.items()
        ],
        "peers": [make_resource("KubeSpanPeerStatuses.kubespan", "key", label="control-room", state="up")],
        "platform": [
            make_resource("PlatformMetadatas", "p", platform="aws", region="eu-west-1", zone="eu-west-1a")
        ],
        "infos": [make_resource("Infos.cluster", "current", clusterName="forest")],
    }
    files = {f"10.8.1.21/resources/{name}.yaml": content for name, content in resources.items()}
    topology = load_incident(write_bundle(tmp_path, files)).topology
    assert (topology.name, topology.raft_group("etcd").voters) == ("forest", ("ash",))
    assert topology.machine("ash").zone == "eu-west-1a" and topology.machine("control-room").role == "worker"
    assert topology.overlay and not any(gap.startswith("overlay") for gap in topology.overlay.gaps)


def test_single_log_yields_no_topology(tmp_path):
    incident = load_incident(write_bundle(tmp_path, {}))
    assert incident.topology is None and incident.counterfactuals().to_frame().empty
    with pytest.raises(MeshlabError, match="cluster="):
        incident.widget("replay")


def test_impact_replay_and_counterfactuals_follow_the_picker(store):
    incident = load_incident(store, at="2026-05-02 09:11")
    assert incident.ongoing is False and incident.state()["healthy"].tolist() == [True] * 4
    assert incident.outages().to_frame()["observed_at_least_s"].isna().all()
    picker, diagnosis = incident.widget("episodes").widget().children[-2:]
    assert "&lt;img" in diagnosis.value and "<img" not in diagnosis.value
    picker.value = 0
    assert "NOSPACE" in diagnosis.value and incident.episodes()["selected"].tolist() == [True, False]
    downtime = incident.outages().to_frame().loc["etcd", ["observed_at_least_s", "predicted_p50_s"]]
    assert downtime.tolist() == pytest.approx([300, 300], abs=1)
    assert incident.counterfactuals().to_frame()["saved_p50_s"].max() == pytest.approx(300, abs=1)
    replay = incident.widget("replay")
    assert replay.at(5)["etcd"] == (None, State.UP) and not {None, State.UP} & set(replay.at(100)["etcd"])


def test_a_selection_keeps_the_temporary_store_alive():
    assert len(load_incident("slow-disk").select(1).logs(cause=1))


@pytest.mark.parametrize(
    ("options", "kind", "lines"),
    [
        (("--episode", "1"), "nospace", FULL),
        (("--at", "2026-05-02 09:11:00"), "slow-disk", SLOW),
        (("--at", "2026-05-02T05:12:00+02:00"), "nospace", FULL),
        (("--since", "2026-05-02T08:00:00Z"), "slow-disk", SLOW),
    ],
)
def test_narrow_screen_does_not_wrap_quotes_or_commands(meshlab, store, monkeypatch, options, kind, lines):
    monkeypatch.setenv("COLUMNS", "50")
    document = meshlab("triage", store, *options, "--json").document
    result = meshlab("triage", store, *options, "--verbose")
    screen = [line.strip() for line in result.stdout.splitlines()]
    assert document["causes"][0]["kind"] == kind and result.stderr == ""
    assert any(format_log_line(line) in screen_line for line in lines for screen_line in screen[:40])
    assert document["advice"][0]["commands"][0] in screen


@pytest.mark.parametrize("options", [("--episode", "3"), ("--at", "noon"), ("--episode", "1", "--at", "1h")])
def test_a_bad_selection_names_its_option(meshlab, store, options):
    result = meshlab("triage", store, *options)
    assert result.returncode == 2 and options[0] in result.stderr


def test_a_bad_rule_is_reported_by_file_and_line(meshlab, store, tmp_path):
    (tmp_path / "own.yaml").write_text("a: b\nc: d: e\n")
    result = meshlab("triage", store, "--rules", str(tmp_path))
    assert result.returncode == 2 and "own.yaml:2" in result.stderr


def test_reports_quote_the_line_as_text(meshlab, store, tmp_path):
    assert meshlab("incident", store, "--episode", "2", "--report", str(tmp_path / "r.html")).returncode == 0
    html = (tmp_path / "r.html").read_text()
    markdown = (tmp_path / "r.md").read_text()
    assert "figure-diagrams" in html and "&lt;img src=x" in html and "<img src=x" not in html
    assert any(f"````\n{format_log_line(line)}\n````" in markdown for line in SLOW)


def test_a_long_line_keeps_both_ends():
    text = excerpt("sync failed: " + "wrapped: " * 500 + "permission denied")
    assert text.startswith("sync failed") and text.endswith("permission denied") and len(text) < 700
