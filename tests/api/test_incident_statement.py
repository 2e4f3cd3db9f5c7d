"""The operator states an incident; meshlab replays it, compares it with the evidence and prices other designs."""

from __future__ import annotations

import re
import shutil
from dataclasses import replace
from pathlib import Path

import pytest
from typer.testing import CliRunner

import meshlab
from fakes.probe_samples import write_leader_failure
from meshlab.api.incidents.designs import NO_DESIGN_NOTE, Counterfactuals
from meshlab.commands.incidents.group import app
from meshlab.incident.pipeline import analyse_recording
from meshlab.incident.report.counterfactuals import Counterfactual
from meshlab.incident.report.designs import Drawbacks, adapt_faults, find_drawbacks
from meshlab.model import InputError
from meshlab.model.spec import data_file

STATEMENT = """\
# reviewed by the team
period: [2026-12-14 10:00, 2026-12-14 10:30]
timezone: Europe/Berlin
faults:
  - {at: 10:04, fail: ethereum-0-0, until: 10:14}
cause: The volume filled up
notes:
  - {at: 10:05, text: On-call paged}
"""


@pytest.fixture(scope="module")
def cluster() -> meshlab.Cluster:
    return meshlab.load("hardened")


@pytest.fixture(scope="module")
def bare(cluster: meshlab.Cluster) -> meshlab.Incident:
    return meshlab.load_incident([], cluster).with_period("2026-12-14 09:00", "2026-12-14 10:00")


@pytest.fixture(scope="module")
def example(cluster: meshlab.Cluster) -> meshlab.Incident:
    return meshlab.load_incident("lost-replica", cluster).with_period("2026-12-14 09:00", "2026-12-14 09:29")


def fail(incident: meshlab.Incident, target: str, kind: str = "fail") -> meshlab.Incident:
    return incident.with_faults([{"at": "09:04", kind: target, "for": "10m"}])


@pytest.mark.parametrize(
    ("target", "component", "machine"),
    [
        ("us-east-1a", "us-east-1a", ""),
        ("geth", "geth", ""),
        ("kms", "kms", ""),
        ("vault/vault-2", "vault-server", "master-3"),
        ("ethereum-1-0", "ethereum", "worker-5"),
        ("etcd-master-1", "etcd", "master-1"),
    ],
)
def test_replay_fails_the_named_component(bare, target: str, component: str, machine: str) -> None:
    (fault,) = fail(bare, target).scenario.faults
    assert (fault.targets, fault.machine, fault.at, fault.lasts) == ((component,), machine, 240, 600)


def test_fault_of_a_pod_never_becomes_one_of_its_machine(bare) -> None:
    with pytest.raises(InputError, match="master-3"):
        fail(bare, "vault-2", "stall-disk")


def test_catalogue_fault_is_replayed_on_the_named_zone(cluster) -> None:
    incident = meshlab.load_incident("lost-replica", cluster).with_cause("provider-away=us-east-1a")
    assert incident.scenario.faults[0].targets == ("us-east-1a",)


@pytest.mark.parametrize(
    ("target", "verdicts"),
    [
        ("ethereum-0-0", {"ethereum-0-0": "explained", "ethereum": "explained"}),
        ("ethereum-1-0", {"ethereum-0-0": "unexplained", "ethereum-1-0": "not observed"}),
        ("geth", {"ethereum-0-0": "explained", "ethereum": "not observed"}),
    ],
)
def test_only_the_right_statement_matches(example, target: str, verdicts: dict[str, str]) -> None:
    replay = fail(example, target).replay()
    assert verdicts.items() <= dict(replay.symptoms()[["component", "verdict"]].to_numpy()).items()
    assert replay.matches is (target == "ethereum-0-0")


def test_replay_without_evidence_claims_no_match(bare) -> None:
    replay = fail(bare, "worker-2").replay()
    assert replay.matches is None and replay.to_frame()["matches"].isna().all()
    assert replay.repairs().loc["worker-2", "repair_s"] == 600


def test_second_client_helps_against_a_client_and_a_second_site_does_not(bare, cluster, tmp_path) -> None:
    incident = fail(bare, "geth")
    changes = incident.counterfactuals()
    assert changes.recommended and all("reth" in change for change in changes.recommended)
    saved = meshlab.load(changes.apply(cluster).save(tmp_path / "better.yaml"))
    two_sites = cluster.add_site("dc-2", like="dc-1").update("worker-5", site="dc-2")
    frame = incident.counterfactuals({"saved": saved, "two sites": two_sites}).to_frame()
    assert frame["effect"].droplevel("service").to_dict() == {"saved": "prevented", "two sites": "no effect"}


def test_loss_of_all_uplinks_includes_one_that_a_design_adds(bare, cluster) -> None:
    design = cluster.update(
        "dc-1", uplinks=[{"name": f"isp-{name}", "bandwidth": "10Gbps"} for name in "abc"]
    )
    assert fail(bare, "dc-1-uplink").counterfactuals({"three": design}).recommended == []


def test_usage_alert_needs_evidence_of_a_full_disk(bare) -> None:
    assert fail(bare, "vault", "block-audit").counterfactuals().recommended == []


def test_statement_in_the_evidence_folder_is_applied_and_survives_saving(cluster, tmp_path: Path) -> None:
    evidence = shutil.copytree(data_file("examples") / "lost-replica", tmp_path / "saved")
    (evidence / "statement.yaml").write_text(STATEMENT)
    incident = meshlab.load_incident(evidence, cluster)
    assert "statement.yaml" not in incident.files().index and incident.replay().matches
    folder = incident.save(tmp_path / "night")
    assert (folder / "statement.yaml").read_text() == STATEMENT
    edited = meshlab.load_incident(folder).with_details(owner="Platform").save(folder)
    reopened = meshlab.load_incident(edited)
    assert reopened.details["owner"] == "Platform" and reopened.scenario == incident.scenario
    assert reopened.causes().loc[1, "cause"] == "The volume filled up"
    assert reopened.timeline().query("description == 'On-call paged'")["time"].dt.hour.tolist() == [9]


@pytest.mark.parametrize(
    ("old", "new", "line"),
    [
        ("ethereum-0-0", "etherum", 5),
        ("at: 10:04", "at: 5m", 5),
        ("cause:", "couse:", 6),
        ("Berlin", "Bern", 3),
    ],
)
def test_error_in_a_statement_names_its_line(bare, tmp_path: Path, old: str, new: str, line: int) -> None:
    (path := tmp_path / "statement.yaml").write_text(STATEMENT.replace(old, new))
    with pytest.raises(InputError) as caught:
        bare.with_statement(path)
    assert caught.value.problems[0].line == line


@pytest.mark.long
def test_proposal_for_a_recording_matches_it(tmp_path: Path) -> None:
    analyse_recording(write_leader_failure(tmp_path), meshlab.reference(), about={"profile": "embedded"})
    recording = meshlab.load_incident(tmp_path)
    stated = recording.with_statement(recording.statement().save(tmp_path / "proposal.yaml"))
    assert stated.scenario.faults[0].targets == recording.scenario.faults[0].targets
    assert stated.replay().matches
    assert stated.report(tmp_path / "report.md").stat().st_size


def test_command_states_the_faults(bare, tmp_path: Path) -> None:
    folder = bare.save(tmp_path / "night")
    result = CliRunner().invoke(app, ["edit", str(folder), "--fault", "at: 09:04, fail: geth, for: 10m"])
    assert result.exit_code == 0
    assert meshlab.load_incident(folder).scenario == fail(bare, "geth").scenario


def test_site_that_was_cut_off_is_proposed_replayed_and_priced(cluster) -> None:
    incident = meshlab.load_incident("lost-site", cluster)
    assert incident.episodes().query("selected")["duration_s"].item() == pytest.approx(27 * 60, abs=1)
    proposal = incident.statement()
    assert [(fault["fail"], fault["for"]) for fault in proposal.faults] == [("dc-1-uplink", "20m")]

    stated = incident.with_period(*proposal.period).with_faults(proposal.faults)
    assert re.findall(r"\d+ min", stated._summary.headline.partition("Stated:")[2]) == ["20 min"]
    assert stated.replay().matches
    report = stated._build_report()
    assert "…" not in str(report.sections[: report.main_count])
    assert "USD per month" in str(report.sections[report.main_count - 1])
    outages = stated.timeline().query("description.str.endswith('became unavailable')")["description"]
    assert all(chain in outages.item() for chain in ("solana", "ethereum", "tron"))


def test_added_machines_share_a_fault_that_hit_every_worker(cluster) -> None:
    incident = meshlab.load_incident([], cluster).with_period("2026-12-14 09:00", "2026-12-14 11:00")
    faults = [
        {"at": f"09:{5 * n:02}", "fail": f"worker-{n}", "until": "10:00", "shared-cause": "rollout"}
        for n in range(1, 7)
    ]
    incident = incident.with_faults(faults)
    changes = incident.counterfactuals()
    assert changes.recommended == []
    assert changes.apply(cluster) == cluster and NO_DESIGN_NOTE in changes.notes
    assert incident.replay().repairs().empty


def test_kms_outage_is_replayed_on_more_servers_and_on_another_seal(bare, cluster) -> None:
    restarts = [{"at": "09:05", "restart": "vault-1"}, {"at": "09:06", "restart": "vault-2"}]
    incident = bare.with_faults([{"at": "09:04", "fail": "kms", "for": "20m"}, *restarts])
    assert incident.counterfactuals().recommended == ["five Vault servers"]
    shamir = incident.counterfactuals({"shamir": cluster.update("vault-server", seal="shamir")}).to_frame()
    assert shamir.loc[("shamir", "vault"), "effect"] != "not simulated"


def test_fault_of_a_replica_stays_on_its_machine_in_another_design(bare, cluster) -> None:
    mixed = cluster.update("ethereum", machines=["worker-2"]).add_workload(
        "ethereum-besu", like="ethereum", machines=["worker-5"], client="besu"
    )
    (fault,) = adapt_faults(cluster, fail(bare, "ethereum-1-0").scenario, mixed).faults
    assert (fault.targets, fault.machine) == (("ethereum-besu",), "worker-5")
    assert any("besu" in warning for warning in find_drawbacks(cluster, mixed).warnings)


def test_design_with_new_review_errors_or_a_tiny_saving_is_not_recommended() -> None:
    helpful = Counterfactual("helpful", "vault", 600.0, 0.0, (590.0, 600.0, 600.0))
    rejected = replace(helpful, change="rejected", drawbacks=Drawbacks(errors=("it loses data",)))
    tiny = Counterfactual("tiny", "vault", 18_000.0, 17_959.0, (1.0, 41.0, 200.0))
    changes = Counterfactuals("", [helpful, rejected, tiny])
    assert changes.recommended == ["helpful"] and "it loses data" in changes.notes[0]


def test_diagram_marks_sealed_pods_and_kms(bare) -> None:
    faults = [{"at": "09:04", "fail": "kms", "for": "20m"}, {"at": "09:05", "restart": "vault-2"}]
    figure = bare.with_faults(faults).replay().diagram(at="09:15")
    labels = [text.get_text() for axes in figure.axes for text in axes.texts]
    assert labels.count("Vault: sealed") == 1 and "KMS is down" in figure.texts[-1].get_text()
