"""Tests that each release's state still loads, tampering is detected, and newer formats are refused."""

from __future__ import annotations

import json
import shutil
import sqlite3
import tarfile
from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from record_state import summarize_state

import meshlab
from meshlab.base.formats import VERSIONS, NewerFormat, make_format_marker
from meshlab.emulate import lifecycle
from meshlab.incident.cases import load_case
from meshlab.incident.collect.files.manifest import MANIFEST_PATTERN, list_missing_evidence
from meshlab.incident.collect.files.store import find_changed_copies
from meshlab.incident.collect.observe.samples import read_samples
from meshlab.incident.edits.storage import load_edits
from meshlab.incident.pipeline import analyse_files, load_summary, read_incident
from meshlab.incident.store.store import read_columns
from meshlab.live.secret import Secret
from meshlab.live.state_location import PASSPHRASE_VARIABLE, StateLocation
from meshlab.live.target import DialRule, Target
from meshlab.model import InputError
from meshlab.model.spec import load, reference
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.plan import BadPlan, Plan
from meshlab.provision.run.attach import attach, find_open_plan, list_open_runs
from meshlab.provision.run.handover import share_state
from meshlab.provision.run.stops import StopPoints
from meshlab.provision.state.journal import Journal, JournalDamaged
from meshlab.provision.state.journal_repair import repair_journal
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.revision import Revision, fingerprint_entries
from meshlab.provision.state.seal import verify
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.shared import archive
from meshlab.provision.state.shared.encryption import Envelope
from meshlab.provision.state.snapshot_store import EncryptedSnapshotStore
from meshlab.provision.state.workspace import Workspace
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.scenario.file import load_scenario
from support.e2e_cluster import plan_completely
from support.s3_server import PASSPHRASE, make_environment, run_s3_server

DATA = Path(__file__).parent / "data"
FIRST = "b71deb8"
SECOND = "440d48ed"
THIRD = "eb32e012"
FOURTH = "31ea663e"
FIFTH = "d1f5e536"
SIXTH = "b5073686"
SEVENTH = "22683f96"
EIGHTH = "e29c6d0a"
NINTH = "2e8c3655"

every_release = pytest.mark.parametrize("release", sorted(path.parent.name for path in DATA.glob("*/*.xz")))
first_release = pytest.mark.parametrize("release", [FIRST])
later_releases = pytest.mark.parametrize(
    "release", [SECOND, THIRD, FOURTH, FIFTH, SIXTH, SEVENTH, EIGHTH, NINTH]
)


@pytest.fixture
def release() -> str:
    return SECOND


@pytest.fixture
def state(release: str, tmp_path: Path) -> Path:
    with tarfile.open(DATA / release / "state.tar.xz") as tar:
        tar.extractall(tmp_path / "state")
    return tmp_path / "state"


@pytest.fixture
def workspace(state: Path) -> Workspace:
    return Workspace(state / "clusters" / "hybrid")


@pytest.fixture
def plan_file(workspace: Workspace) -> Path:
    return next(workspace.directory.glob("runs/*/plan.json"))


def edit_json(path: Path, change: Callable[[dict[str, Any]], object]) -> Path:
    data = json.loads(path.read_text())
    change(data)
    path.write_text(json.dumps(data))
    return path


def run_sql(path: Path, statement: str) -> list[Any]:
    with closing(sqlite3.connect(path, isolation_level=None)) as db:
        return db.execute(statement).fetchall()


def downgrade(plan: dict[str, Any]) -> None:
    plan["format"] = make_format_marker("plan", 1)
    for step in plan["steps"]:
        del step["reads"]


@every_release
@pytest.mark.usefixtures("few_replicates")
def test_state_reads_as_it_did_in_its_release(release: str, state: Path) -> None:
    assert summarize_state(state) == json.loads((DATA / release / "contents.json").read_text())
    assert read_incident(state / "incident").timeline.events


@every_release
def test_released_spec_and_scenarios_load(state: Path) -> None:
    cluster = load(state / "reference.yaml")
    scenarios = [load_scenario(path, cluster) for path in state.glob("scenarios/*.yaml")]
    assert scenarios and all(scenario.faults for scenario in scenarios)


@every_release
def test_run_can_be_inspected(release: str, state: Path, plan_file: Path) -> None:
    run = attach(Target.embedded(state), "hybrid", plan_file.parent.name)
    assert run.outcome is (Outcome.RUNNING if release == FIRST else Outcome.DONE)
    assert run.steps()["talos/bootstrap"] == "done"
    assert run.timeline().events
    assert any(change.startswith(run.plan["aws/vpc"].title) for change in run.read_status().changes)


@first_release
def test_interrupted_format_1_run_is_planned_again(state: Path, plan_file: Path) -> None:
    target = Target.embedded(state)
    assert list_open_runs(target, "hybrid") == [plan_file.parent.name]
    assert find_open_plan(target, "hybrid", lambda plan: True) is None
    with pytest.raises(BadPlan, match="format 1"):
        attach(target, "hybrid", plan_file.parent.name, runner=["false"]).resume()


def test_interrupted_run_is_resumed_despite_new_wording(
    state: Path, workspace: Workspace, plan_file: Path
) -> None:
    run_sql(workspace.journal, "UPDATE runs SET outcome = 'running'")
    cluster = load(state / "reference.yaml")
    target = Target.embedded(state)
    old = Plan.load(plan_file)
    new = plan_bringup(cluster, target, fresh=True, compare_live=False)
    assert {(step.id, step.operation) for step in new} >= {(step.id, step.operation) for step in old}
    assert new.name == old.name  # a plan without changes finds its last finished run by name
    assert plan_bringup(cluster, target, compare_live=False).run == old.run != new.run


@pytest.mark.parametrize(
    ("release", "first_stop", "next_step"),
    [
        (THIRD, "aws/vpc", "aws/vpc-dns"),
        (FOURTH, "strongbox/talosconfig", "talos/master-1-waits"),
        (SIXTH, "aws/vpc", "aws/vpc-dns"),
        (SEVENTH, "aws/vpc", "aws/vpc-dns"),
        (EIGHTH, "aws/vpc", "aws/vpc-dns"),
        (NINTH, "aws/vpc", "aws/vpc-dns"),
    ],
)
def test_paused_run_keeps_its_plan_and_stop_points(
    first_stop: str, next_step: str, state: Path, plan_file: Path
) -> None:
    target = Target.embedded(state / "paused")
    name = plan_file.parent.name
    assert list_open_runs(target, "hybrid") == [name]
    run = attach(target, "hybrid", name)
    status = run.read_status()
    assert status.stops == StopPoints("aws/vpc", before_irreversible=True, requested=(first_stop,))
    assert not status.stops.allowed_steps(run.plan, status.completed_steps)
    assert run.next_step.id == next_step
    assert plan_bringup(load(state / "reference.yaml"), target, compare_live=False).run == name


@pytest.mark.long
@pytest.mark.embedded
@pytest.mark.parametrize("release", [FOURTH])
@pytest.mark.parametrize(
    "applies_update", [False, pytest.param(True, marks=pytest.mark.nightly)], ids=["planned", "applied"]
)
def test_killed_run_finishes_and_then_gets_the_current_vault_pods(
    state: Path, tmp_path: Path, applies_update: bool
) -> None:
    cluster = meshlab.load(state / "interrupted/cluster.yaml")
    target = lifecycle.up(state / "interrupted/cluster.yaml", state=tmp_path / "emulator")
    try:
        shutil.copytree(state / "interrupted/clusters", target.directory / "clusters", dirs_exist_ok=True)
        (run_folder,) = target.directory.glob("clusters/hybrid/runs/*")
        target.save(run_folder / "target.json")  # this emulator listens on other ports
        live = cluster.bind(target)
        run = live.plan().run.resume(wait=True)
        assert (run.id, run.state) == (run_folder.name, "done")

        update = plan_completely(live)
        restarts = [step.id for step in update.plan.changes if step.operation == "vault.update"]
        assert list(update.to_frame()["guard"][restarts]) == ["safe"] * 3
        if applies_update:
            assert update.apply(update.approval).state == "done"
            assert plan_completely(live).empty
    finally:
        lifecycle.down(tmp_path / "emulator")


@pytest.mark.long
@pytest.mark.nightly
@pytest.mark.embedded
@pytest.mark.parametrize("release", [FIFTH, SIXTH, SEVENTH, EIGHTH, NINTH])
def test_killed_run_moves_to_a_bucket_and_another_operator_finishes_it(state, tmp_path, monkeypatch):
    cluster = meshlab.load(state / "interrupted/cluster.yaml")
    (run_folder,) = state.glob("interrupted/clusters/hybrid/runs/*")
    target = lifecycle.up(state / "interrupted/cluster.yaml", state=tmp_path / "emulator")
    for name, value in make_environment("bob", tmp_path).items():
        monkeypatch.setenv(name, value)
    try:
        with run_s3_server() as server:
            location = server.get_state("prod")
            share_state(
                cluster, replace(target, directory=state / "interrupted", state=StateLocation(**location))
            )
            live = cluster.bind(target, state=location)
            run = live.plan().run.resume(wait=True)
            assert (run.id, run.state) == (run_folder.name, "done")

            update = plan_completely(live)  # to the chain pods of this release
            assert not update.plan.losses
            assert update.apply(update.approval).state == "done"
            assert plan_completely(live).empty
    finally:
        lifecycle.down(tmp_path / "emulator")


@every_release
def test_saving_a_released_plan_only_adds_the_marker(plan_file: Path) -> None:
    written = json.loads(plan_file.read_text())
    plan = Plan.load(plan_file)
    plan.save(plan_file)
    assert json.loads(plan_file.read_text()) == written | {"format": make_format_marker("plan", plan.format)}
    assert Plan.load(plan_file).hash == Plan.from_dict(plan.to_dict()).hash == written["hash"]


@every_release
@pytest.mark.parametrize(
    "change",
    [{"settings": {"a": 1}}, {"intent": "remove"}, {"reads": ["aws/vpc"]}, {"only": "etcd"}, {"until": "x"}],
    ids=lambda change: next(iter(change)),
)
def test_edited_plan_is_refused(plan_file: Path, tmp_path: Path, change: dict[str, Any]) -> None:
    copy = plan_file.rename(tmp_path / "plan.json")
    with pytest.raises(InputError, match="altered"):
        Plan.load(edit_json(copy, lambda plan: plan["steps"][-1].update(change)))


@pytest.mark.parametrize(
    ("release", "change"),
    [
        (SECOND, downgrade),
        (SECOND, lambda plan: plan.update(format=make_format_marker("plan", 1))),
        (FIRST, lambda plan: plan.update(format=make_format_marker("plan", 2))),
    ],
)
def test_forged_format_is_refused(plan_file: Path, tmp_path: Path, change: Any) -> None:
    with pytest.raises(InputError, match="altered"):
        Plan.load(edit_json(plan_file.rename(tmp_path / "plan.json"), change))


def test_plan_of_a_run_cannot_be_replaced_by_recomputing_its_hash(plan_file: Path) -> None:
    Plan.from_dict(json.loads(edit_json(plan_file, downgrade).read_text())).save(plan_file)
    with pytest.raises(InputError, match="altered"):
        Plan.load(plan_file)


@first_release
@pytest.mark.parametrize(
    "change",
    [
        {"name": "production"},
        {"aws_endpoint": ""},
        {"aws_endpoint": "https://ec2.example.com"},
        {"aws_profile": "production"},
        {"omni_endpoint": "https://omni.example.com"},
        {"dial_rules": []},
        {"dial_rules": [{"source": "10.0.0.0/24", "to": "192.0.2.0/24"}]},
        {"kubeconfig": "admin.yaml"},
        {"real": True},
        {"format": make_format_marker("target")},
    ],
    ids=lambda change: next(iter(change)),
)
def test_any_other_target_is_real(state: Path, change: dict[str, Any]) -> None:
    assert Target.load(edit_json(state / "target.json", lambda target: target.update(change))).real is True


def test_real_is_inferred_when_omitted_and_survives_saving(tmp_path: Path) -> None:
    rules = (DialRule("10.0.0.0/8", "127.0.0.0/8"),)
    assert Target("embedded", tmp_path, dial_rules=rules).real is True  # it would call AWS itself
    embedded = Target("embedded", tmp_path, aws_endpoint="http://127.0.0.1:1", dial_rules=rules)
    assert embedded.real is False
    for target in (embedded, replace(embedded, real=True)):
        target.save(tmp_path / "target.json")
        assert Target.load(tmp_path / "target.json") == target


@every_release
def test_journal_is_upgraded_and_then_detects_edits(release: str, workspace: Workspace) -> None:
    assert bool(run_sql(workspace.journal, "PRAGMA table_info(chain)")) is (release != FIRST)
    store = SecretStore.for_workspace(workspace)
    with Journal(workspace.journal) as journal:
        assert verify(journal, store) is (release != FIRST)  # format 1 was not sealed
    assert run_sql(workspace.journal, "PRAGMA user_version") == [(VERSIONS["journal"],)]
    run_sql(workspace.journal, "DELETE FROM records WHERE step = 'talos/bootstrap'")
    with Journal(workspace.journal) as journal, pytest.raises(JournalDamaged):
        verify(journal, store)


@later_releases
def test_sealed_journal_cannot_be_edited_by_downgrading_it(workspace: Workspace) -> None:
    run_sql(workspace.journal, "DELETE FROM records WHERE step = 'talos/bootstrap'")
    run_sql(workspace.journal, "DROP TABLE chain")
    run_sql(workspace.journal, "PRAGMA user_version = 1")
    with Journal(workspace.journal) as journal, pytest.raises(JournalDamaged):
        verify(journal, SecretStore.for_workspace(workspace))


@later_releases
def test_backup_and_snapshot_restore(state: Path, workspace: Workspace) -> None:
    original = SecretStore.for_workspace(workspace)
    restored = SecretStore(state / "new.bin", state / "new.key")
    passphrase = Secret("throwaway test passphrase", name="passphrase")
    SecretStore(state / "strongbox.backup", passphrase=passphrase).copy_to(restored)
    for name in set(original.names()) - {"copies/key"}:  # the snapshot was taken after the backup
        assert restored.require(name).reveal_bytes() == original.require(name).reveal_bytes()
    assert list(EncryptedSnapshotStore(workspace, original).read("sample")) == [b"first", b"second"]


@pytest.mark.parametrize("release", [SIXTH, SEVENTH, EIGHTH, NINTH])
def test_shared_state_decrypts_to_the_local_one(state, workspace, tmp_path, monkeypatch) -> None:
    monkeypatch.setenv(PASSPHRASE_VARIABLE, PASSPHRASE)
    body = (state / "shared.state").read_bytes()
    copy = Workspace(tmp_path / "copy")
    copy.create()
    store = SecretStore(copy.secret_store, copy.secret_store_key)

    envelope = Envelope.open(body, StateLocation("s3://team-state/prod"), None, "hybrid")
    archive.unpack(envelope.decrypt(body), copy, store)

    original = SecretStore.for_workspace(workspace)
    assert fingerprint_entries(store.read_all()) == fingerprint_entries(original.read_all())
    assert Revision.read(store).includes(Revision.read(original))
    with copy.open_journal() as journal, workspace.open_journal() as local_journal:
        assert verify(journal, store) and journal.records() == local_journal.records()
        (run,) = journal.runs()
    assert Plan.load(copy.run(run.run).plan).hash == run.plan_hash


READERS: dict[str, tuple[str, Callable[[Path], object]]] = {
    "plan": ("plan.json", Plan.load),
    "target": ("target.json", Target.load),
    "incident": ("incident/incident.json", lambda path: read_incident(path.parent)),
    "samples": ("incident/samples.jsonl", read_samples),
    "gathered": ("incident/gathered.json", lambda path: load_summary(path.parent)),
    "sources": ("incident/sources.json", lambda path: find_changed_copies(path.parent)),
    "case": ("incident/case.json", lambda path: load_case(path.parent)),
    "collection": (
        "manifest.json",
        lambda path: (
            MANIFEST_PATTERN.match(raw := path.read_bytes()) and list_missing_evidence(path.name, [raw])
        ),
    ),
    "calibration": ("calibration.json", lambda path: Parameters().with_file(path)),
}


@pytest.mark.parametrize("kind", READERS)
def test_newer_json_is_refused(state: Path, kind: str) -> None:
    name, read = READERS[kind]
    (state / name).write_text(
        json.dumps({"format": make_format_marker(kind, VERSIONS[kind] + 1), "new": 1}) + "\n"
    )
    with pytest.raises(NewerFormat):
        read(state / name)


@pytest.mark.parametrize("read", [load, lambda path: load_scenario(path, reference())])
def test_newer_yaml_is_refused(tmp_path: Path, read: Callable[[Path], object]) -> None:
    (tmp_path / "new.yaml").write_text("meshlab: v99\nnew: 1\n")
    with pytest.raises(NewerFormat):
        read(tmp_path / "new.yaml")


@pytest.mark.parametrize("release", [EIGHTH, NINTH])
def test_newer_statement_is_refused(state: Path) -> None:
    path = state / "stated" / "statement.yaml"
    path.write_text(path.read_text().replace("meshlab: v1", "meshlab: v99"))
    with pytest.raises(NewerFormat):
        load_edits(path.parent)


def test_newer_journal_is_neither_opened_nor_repaired(workspace: Workspace) -> None:
    run_sql(workspace.journal, "PRAGMA user_version = 99")
    before = workspace.journal.read_bytes()
    with pytest.raises(NewerFormat):
        Journal(workspace.journal)
    with pytest.raises(NewerFormat):
        repair_journal(workspace, ())
    assert workspace.journal.read_bytes() == before


def test_newer_snapshot_and_secret_store_are_refused(workspace: Workspace) -> None:
    store = SecretStore.for_workspace(workspace)
    for path, use in (
        (
            workspace.directory / "copies" / "sample",
            lambda: list(EncryptedSnapshotStore(workspace, store).read("sample")),
        ),
        (workspace.secret_store, lambda: store.put("new", Secret("value", name="new"))),
    ):
        path.write_bytes(path.read_bytes().replace(b" 1\n", b" 99\n", 1))
        with pytest.raises(NewerFormat):
            use()


@later_releases
def test_evidence_table_opens_unless_it_is_newer(state: Path) -> None:
    from pyarrow import parquet

    path = state / "incident" / "evidence.parquet"
    lines = read_columns(path, ["line"])
    assert lines.num_rows > 0
    parquet.write_table(lines.replace_schema_metadata({"format": make_format_marker("evidence", 99)}), path)
    with pytest.raises(NewerFormat):
        read_columns(path, ["line"])


def test_ingest_marks_its_tables_and_never_overwrites_a_newer_incident(tmp_path: Path) -> None:
    from pyarrow import parquet

    log = tmp_path / "etcd.log"
    folder = tmp_path / "incident"
    log.write_text('{"level":"info","ts":"2026-01-01T00:00:00Z","msg":"starting an etcd server"}\n')
    analyse_files([log], folder)
    assert parquet.read_metadata(folder / "evidence.parquet").metadata[
        b"format"
    ].decode() == make_format_marker("evidence")
    about = edit_json(
        folder / "incident.json", lambda about: about.update(format=make_format_marker("incident", 99))
    )
    with pytest.raises(NewerFormat):
        analyse_files([log], folder)
    assert json.loads(about.read_text())["format"] == make_format_marker("incident", 99)
