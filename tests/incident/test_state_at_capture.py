"""Tests of the state at capture and of its reported coverage."""

from __future__ import annotations

import json
import random
import zipfile
from collections.abc import Callable
from dataclasses import replace
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

import meshlab
from meshlab.commands.cli import app
from meshlab.importers.snapshot import Coverage, Health, Outcome, Snapshot, system_record
from meshlab.importers.snapshot.files import read_snapshot
from meshlab.importers.snapshot.storage import MANIFEST, RECORDS, save_snapshot
from meshlab.incident.pipeline import PipelineResult, analyse_files
from meshlab.model import InputError

Object = dict[str, Any]
Triage = Callable[[dict[str, str] | Snapshot], PipelineResult]
KINDS = ("Node", "Pod", "Deployment", "StatefulSet", "DaemonSet")
NODES = """NAME   STATUS   ROLES           AGE   VERSION
oak    Ready    control-plane   9d    v1.34.1
elm    Ready    <none>          9d    v1.34.1
"""
POD_HEADER = "NAME   READY   STATUS   RESTARTS   AGE\n"
READY = "cart-7c9d8b6f5d-x2k4q   1/1   Running   0   9m\n"
CRASHING = "cart-7c9d8b6f5d-x2k4q   0/1   CrashLoopBackOff   7   9m\n"
DEPLOYMENT = "NAME   READY   UP-TO-DATE   AVAILABLE   AGE\ncart   0/1   0   0   9m\n"
DESCRIBED = """Name:           cart-7c9d8b6f5d-x2k4q
Namespace:      shop
Node:           elm/192.0.2.2
Status:         Running
Controlled By:  ReplicaSet/cart-7c9d8b6f5d
Containers:
  app:
    State:          Running
    Ready:          True
Events:
  Type    Reason   Age   From     Message
  ----    ------   ----  ----     -------
  Normal  Started  9m    kubelet  Started container app
"""


def make_object(kind: str, node: str, namespace: str, ready: bool) -> Object:
    conditions = [{"type": "Ready", "status": str(ready), "lastTransitionTime": "2026-05-04T10:00:00Z"}]
    if kind == "Node":
        labels = {"node-role.kubernetes.io/control-plane": ""} if node == "oak" else {}
        status = {"conditions": conditions, "nodeInfo": {"kubeletVersion": "v1.34.1"}}
        return {"metadata": {"name": node, "labels": labels}, "status": status}
    metadata = {"name": f"{kind.lower()}-{node}", "namespace": namespace}
    if kind == "Pod":
        spec = {"nodeName": node, "containers": [{"name": "app"}]}
        return {"metadata": metadata, "spec": spec, "status": {"phase": "Running", "conditions": conditions}}
    counts = {"readyReplicas": int(ready), "numberReady": int(ready), "desiredNumberScheduled": 1}
    return {"metadata": metadata, "spec": {"replicas": 1}, "status": counts}


def make_dump(failing: str = "") -> dict[str, str]:
    """Return a complete list of each kind. The second object of the kind `failing` is not ready."""
    files = {}
    for kind in KINDS:
        items = [
            make_object(kind, "oak", "kube-system", True),
            make_object(kind, "elm", "shop", kind != failing),
        ]
        version = "v1" if kind in ("Node", "Pod") else "apps/v1"
        document = {"kind": f"{kind}List", "apiVersion": version, "metadata": {}, "items": items}
        files[f"{kind.lower()}s.json"] = json.dumps(document, indent=2)
    return files


def write_files(folder: Path, files: dict[str, str]) -> Path:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return folder


@pytest.fixture
def triage(tmp_path: Path) -> Triage:
    runs = count()

    def run(source: dict[str, str] | Snapshot) -> PipelineResult:
        path = tmp_path / f"input-{next(runs)}"
        if isinstance(source, Snapshot):
            return analyse_files(
                [save_snapshot(source, path.with_suffix(".zip"))], path.with_suffix(".store")
            )
        return analyse_files([write_files(path, source)], path.with_suffix(".store"))

    return run


def get_verdict(result: PipelineResult) -> tuple[bool | None, bool | None]:
    """Return whether the cluster is healthy, and whether the incident is ongoing."""
    return result.to_dict()["capture"]["healthy"], result.to_dict()["ongoing"]


def get_checks(result: PipelineResult, kind: str) -> list[Object]:
    return [check for check in result.to_dict()["capture"]["checks"] if check["kind"] == kind]


def test_table_row_and_description_merge(triage: Triage) -> None:
    result = triage({"nodes.txt": NODES, "pods.txt": POD_HEADER + READY, "describe.txt": DESCRIBED})
    (pod,) = result.snapshot.get_records("Pod")
    assert [check["proof"] for check in get_checks(result, "pod")] == [["describe.txt:1"]]
    assert pod.owner == ("ReplicaSet", "shop", "cart-7c9d8b6f5d")
    assert [event.source for event in result.snapshot.events(pod)] == ["describe.txt:13"]
    assert {machine.name for machine in result.incident.topology.machines} == {"oak", "elm"}


def test_description_does_not_hide_failing_row(triage: Triage) -> None:
    result = triage({"nodes.txt": NODES, "pods.txt": POD_HEADER + CRASHING, "describe.txt": DESCRIBED})
    assert get_verdict(result) == (None, None)


@pytest.mark.parametrize(("rows", "healthy"), [(CRASHING + READY, True), (READY + CRASHING, False)])
def test_last_row_of_kubectl_watch_wins(triage: Triage, rows: str, healthy: bool) -> None:
    (check,) = get_checks(triage({"watch.txt": POD_HEADER + rows}), "pod")
    assert (check["healthy"], check["proof"]) == (healthy, ["watch.txt:3"])


def test_table_beside_log_lines_is_parsed(triage: Triage) -> None:
    result = triage(
        {"paste.txt": NODES + "2026-05-04T10:00:00.000Z [INFO]  core: post-unseal setup complete\n"}
    )
    assert (len(get_checks(result, "node")), get_verdict(result)) == (2, (None, False))


@pytest.mark.parametrize(
    ("pods", "fault"), [("", "replicas-unavailable"), (POD_HEADER + CRASHING, "ends-again")]
)
def test_a_deployment_without_ready_pods_fails(triage: Triage, pods: str, fault: str) -> None:
    result = triage({"paste.txt": "\n".join([NODES, DEPLOYMENT, pods])})
    assert [check["healthy"] for check in get_checks(result, "deployment")] == [False]
    assert get_verdict(result) == (False, True)
    assert [finding.fault for finding in result.findings] == [fault]


def test_a_title_names_the_program(triage: Triage) -> None:
    log = "cp-1/kubernetes-logs/kube-system/kube-scheduler-exited.log"
    result = triage({log: "2026-05-04T10:00:00.000000000Z stderr F Error: unknown flag: --port\n"})
    assert result.to_dict()["ranking"]["causes"][0]["name"].startswith("kube-scheduler on cp-1 ")


def test_only_complete_lists_are_healthy(triage: Triage) -> None:
    assert get_verdict(triage(make_dump())) == (True, False)
    system_pods = json.loads(make_dump()["pods.json"])
    del system_pods["items"][1]
    partial = triage({"nodes.json": make_dump()["nodes.json"], "pods.json": json.dumps(system_pods)})
    assert get_verdict(partial) == (None, False)
    assert "kube-system" in partial.to_dict()["headline"]


@pytest.mark.parametrize("failing", ["", "Node", "Deployment"])
def test_saved_snapshot_matches_its_dump(tmp_path: Path, failing: str) -> None:
    folder = write_files(tmp_path / "dump", make_dump(failing))
    snapshot = read_snapshot(folder)
    expected = meshlab.load_incident(folder)
    for source in (snapshot, save_snapshot(snapshot, tmp_path / "saved.zip")):
        incident = meshlab.load_incident(source)
        assert incident.state().drop(columns="evidence").equals(expected.state().drop(columns="evidence"))
        assert (incident.title, incident.ongoing) == (expected.title, bool(failing))
        assert incident.causes()["quote"].equals(expected.causes()["quote"])
        assert len(incident.topology.machines) == 2


def test_system_records_of_a_snapshot_are_checked(triage: Triage) -> None:
    records = [
        system_record("TalosService", "kubelet", Health("down", "Failed"), "Talos", node="elm"),
        system_record("VaultServer", "vault-0", Health("down", "sealed"), "Vault", sealed=True),
        system_record(
            "EtcdMember", "oak", Health("up"), "Talos", node="oak", id="a1b2c3d4e5f60718", listed=True
        ),
    ]
    summary = triage(Snapshot(records)).to_dict()
    states = {check["name"]: check["healthy"] for check in summary["capture"]["checks"]}
    assert states == {"kubelet": False, "vault-0": False, "oak": True}
    assert summary["members"][0]["voters"] == ["oak"]
    assert summary["seals"][0]["sealed"]


def test_denied_read_is_reported(tmp_path: Path) -> None:
    nodes = read_snapshot(write_files(tmp_path / "dump", make_dump())).get_records("Node")
    reads = [Coverage("Node"), Coverage("Pod", Outcome.DENIED, detail="RBAC forbids it")]
    saved = save_snapshot(Snapshot(nodes, reads), tmp_path / "saved.zip")
    report = tmp_path / "report.html"
    result = CliRunner().invoke(app, ["incident", str(saved), "--report", str(report)])
    appendices = [(tmp_path / name).read_text() for name in ("report.html", "report-appendix.md")]
    for text in (result.output, *appendices):
        assert "RBAC forbids it" in text


def test_snapshot_is_checked_against_manifest(triage: Triage, tmp_path: Path) -> None:
    saved = save_snapshot(
        read_snapshot(write_files(tmp_path / "dump", make_dump("StatefulSet"))), tmp_path / "saved.zip"
    )
    with zipfile.ZipFile(saved) as archive:
        manifest, records = (archive.read(name).decode() for name in (MANIFEST, RECORDS))
    rest = "".join(line for line in records.splitlines(keepends=True) if "statefulset-elm" not in line)
    assert get_verdict(triage({MANIFEST: manifest, RECORDS: rest})) == (None, None)
    assert get_verdict(triage({RECORDS: rest})) == (None, None)
    with pytest.raises(InputError):
        triage({MANIFEST: manifest.replace("meshlab-snapshot-1", "meshlab-snapshot-99"), RECORDS: records})


@pytest.mark.parametrize("seed", range(30))
def test_losing_files_never_makes_a_failing_cluster_healthy(triage: Triage, seed: int) -> None:
    rng = random.Random(seed)
    failing = rng.choice(KINDS)
    files = make_dump(failing)
    assert get_verdict(triage(files)) == (False, True)
    damaged = False
    for kind in sorted({failing, *rng.sample(KINDS, rng.randrange(3))}):
        resource = f"{kind.lower()}s"
        text = files.pop(f"{resource}.json")
        denied = f'Error from server (Forbidden): {resource} is forbidden: User "eve" cannot list it\n'
        remainder = rng.choice([None, "", denied, text[: rng.randrange(1, len(text))]])
        if remainder is not None:
            files[f"{resource}.json"] = remainder
            damaged = True
    healthy, ongoing = get_verdict(triage(files))
    assert healthy is not True
    assert not (damaged and ongoing is False)


@pytest.mark.parametrize("seed", range(20))
def test_losing_reads_never_makes_a_failing_snapshot_healthy(
    triage: Triage, tmp_path: Path, seed: int
) -> None:
    rng = random.Random(seed)
    kind = rng.choice(KINDS)
    snapshot = read_snapshot(write_files(tmp_path / "dump", make_dump(kind)))
    outcome = rng.choice([Outcome.DENIED, Outcome.FAILED, Outcome.ABSENT])
    scope = "" if kind == "Node" else rng.choice(["", "shop"])
    records = [record for record in snapshot if record not in snapshot.get_records(kind, scope or None)]
    reads = [
        replace(read, outcome=outcome, scope=scope) if read.kind == kind else read for read in snapshot.reads
    ]
    if scope:
        reads.append(Coverage(kind, scope="kube-system"))
    healthy, ongoing = get_verdict(triage(Snapshot(records, reads)))
    assert healthy is None
    assert ongoing is None or outcome == Outcome.ABSENT
