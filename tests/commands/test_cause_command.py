"""`meshlab incident cause` and `incident keep` change what later reports say."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from pathlib import Path

import pytest
from command_line import CliResult

from fakes.failing_clients import APISERVER_LOG, write_api_outage
from meshlab import load_incident
from meshlab.incident.pipeline import analyse_files

Cli = Callable[..., CliResult]


@pytest.fixture(scope="module")
def original(tmp_path_factory: pytest.TempPathFactory) -> Path:
    root = tmp_path_factory.mktemp("original")
    analyse_files([write_api_outage(root / "logs")], root / "night")
    return root


@pytest.fixture
def folder(original: Path, tmp_path: Path) -> str:
    shutil.copytree(original, tmp_path, dirs_exist_ok=True)
    return str(tmp_path / "night")


def test_edits_apply_until_reset(meshlab: Cli, folder: str, tmp_path: Path) -> None:
    automatic = meshlab("incident", "cause", folder, "--json").document
    options = (
        "--reject",
        "1",
        "--text",
        "Bad policy",
        "--evidence",
        f"{APISERVER_LOG}:2",
        "--action",
        "Lint it",
    )
    edited = meshlab("incident", "cause", folder, *options, "--json").document
    assert (edited["rejected"], edited["actions"]) == ([automatic["causes"][0]["cause"]], ["Lint it"])

    for command in (("triage", folder), ("incident", "ingest", str(tmp_path / "logs"), "-o", folder)):
        cause = meshlab(*command, "--json").document["causes"][0]
        assert (cause["name"], cause["confidence"], cause["quote"]["line"]) == ("Bad policy", "confirmed", 2)
    assert "Bad policy" in meshlab("triage", folder).stdout

    assert meshlab("incident", "cause", folder, "--reset", "--json").document == automatic


def test_ranks_refer_to_the_listing(meshlab: Cli, tmp_path: Path) -> None:
    folder = str(load_incident("slow-disk").save(tmp_path / "night"))
    second = meshlab("incident", "cause", folder, "--json").document["causes"][1]["cause"]
    edited = meshlab("incident", "cause", folder, "--reject", "1", "--confirm", "2", "--json").document
    assert (edited["causes"][0]["cause"], edited["causes"][0]["confidence"]) == (second, "confirmed")


def test_kept_cause_opens_the_report_without_changing_its_rank(
    meshlab: Cli, folder: str, tmp_path: Path
) -> None:
    for _ in range(2):
        assert (
            meshlab("incident", "keep", folder, "--cause", "machine-lost=master-1", "--json").document["rank"]
            is None
        )
    result = meshlab("incident", folder, "--report", str(tmp_path / "report.html"), "--json").document
    assert (result["causes"][0]["fault"], result["causes"][0]["confidence"]) == ("machine-lost", "confirmed")
    assert result["causes"][0]["name"] in (tmp_path / "report.md").read_text().partition("## Cause")[2]
    assert meshlab("incident", "recheck", folder, "--json").document["incidents"][0]["new"]["rank"] is None


@pytest.mark.parametrize(
    ("options", "named"),
    [
        (("--confirm", "99"), "--confirm"),
        (("--reject", "99"), "--reject"),
        (("--fault", "bad policy"), "--fault"),
        (("--text", ""), "--text"),
        (("--evidence", "kubelet.log:1"), "--evidence"),
        (("--confirm", "1", "--evidence", "etcd.log:1"), "--evidence"),
        (("--confirm", "1", "--reset"), "--reset"),
    ],
)
def test_invalid_edit_saves_nothing(meshlab: Cli, folder: str, options: tuple[str, ...], named: str) -> None:
    result = meshlab("incident", "cause", folder, *options)
    assert (result.returncode, named in result.stderr) == (2, True)
    assert not (Path(folder) / "edits.json").exists()


def test_edit_saves_details_and_events(meshlab: Cli, folder: str) -> None:
    automatic = meshlab("incident", "edit", folder, "--json").document["timeline"]
    meshlab(
        "incident", "edit", folder, "--owner", "Platform", "--event", "09:15 Paged", "--remove-event", "1"
    )
    saved = meshlab("incident", "edit", folder, "--json").document
    assert saved["owner"] == "Platform"
    assert [row["description"] for row in saved["timeline"]] == [
        *(row["description"] for row in automatic[1:]),
        "Paged",
    ]
