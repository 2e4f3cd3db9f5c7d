"""`meshlab status` and `meshlab drift` give the same answers as the methods of a bound cluster."""

from __future__ import annotations

import json

import pytest

from fakes.user_clients import state  # noqa: F401
from meshlab import Cluster
from meshlab.model import LiveError, MeshlabError
from meshlab.provision.request import PlanRequest
from meshlab.provision.state.workspace import Workspace
from support.addresses import network
from support.provision.doctor_lab import DoctorLab, lab  # noqa: F401

# ruff: noqa: F811
pytestmark = pytest.mark.usefixtures("state")


@pytest.fixture
def cluster(lab: DoctorLab) -> Cluster:
    """A cluster that has not been brought up, with an empty AWS account."""
    return lab.start(aws={}, edit=("10.20.", f"{network(6)}."))


def test_drift_compares_the_snapshot_and_the_resources(lab: DoctorLab, cluster: Cluster) -> None:
    result = lab.command("drift", "--json")
    document = json.loads(result.stdout)
    assert (result.exit_code, document) == (1, cluster.drift(timeout=120).to_dict())
    assert {"cp-1", "aws/vpc"} <= {row["step"] for row in document["drift"]}
    assert "rack-1" in {row["step"] for row in document["unseen"]}
    assert document["below"]


def test_drift_reports_a_failed_resource_comparison(
    lab: DoctorLab, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> None:
        raise LiveError("access denied")

    monkeypatch.setattr("meshlab.provision.bringup.detect_drift", refuse)
    document = json.loads(lab.command("drift", "--json").stdout)
    assert document == cluster.drift().to_dict()
    assert ("shop", "resources") in [(row["step"], row["title"]) for row in document["unseen"]]
    assert "access denied" in document["notes"][0]


def test_status_reads_aws_before_any_credential_is_stored(lab: DoctorLab, cluster: Cluster) -> None:
    document = json.loads(lab.command("status", "--json").stdout)
    assert document == cluster.status().to_dict()
    assert "no EC2 instances" in document["components"]["cp-1"]["detail"]
    assert (document["machines"], document["run"], document["clocks_ahead_s"]) == (None, None, {})


def test_check_fails_if_a_service_cannot_be_read(lab: DoctorLab, cluster: Cluster) -> None:
    plain, checked = lab.command("status", "--json"), lab.command("status", "--json", "--check")
    assert (plain.exit_code, checked.exit_code) == (0, 1)
    assert json.loads(checked.stdout) == json.loads(plain.stdout)


def test_damaged_journal_fails_the_command_and_is_a_note_in_python(lab: DoctorLab, cluster: Cluster) -> None:
    Workspace.ensure(lab.target, cluster.name).journal.write_bytes(b"not a database" * 100)
    status = cluster.status()
    error = status.managed.local_error
    assert isinstance(error, MeshlabError) and any(str(error) in note for note in status.notes)
    assert lab.command("status").exit_code != 0


def test_fixes_name_the_options_of_cluster_plan() -> None:
    assert PlanRequest(wipe_ephemeral="cp-1").format_call().startswith("plan(wipe_ephemeral='cp-1')")
    assert PlanRequest(sync_clocks=True).format_call().startswith("plan(sync_clocks=True)")
