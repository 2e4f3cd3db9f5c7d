"""A separate package extends meshlab. A broken plug-in precedes each working one."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator
from importlib.metadata import entry_points
from pathlib import Path

import pytest
from command_line import CliResult
from hatchling.builders.wheel import WheelBuilder

from meshlab import load, load_incident, starter
from meshlab.base.environment.plugins import load_plugins
from meshlab.extend import Disk, Machine, PartialComponent, PartialSpec

pytestmark = pytest.mark.long
Run = Callable[..., CliResult]


@pytest.fixture(scope="module")
def site_packages(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("site-packages")
    builder = WheelBuilder(str(Path(__file__).parents[1] / "data/example-plugin"))
    [wheel] = builder.build(directory=str(folder), versions=["standard"])
    shutil.unpack_archive(wheel, folder, "zip")
    return folder


@pytest.fixture(autouse=True)
def installed(site_packages: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.syspath_prepend(site_packages)
    load_plugins.cache_clear()
    yield
    load_plugins.cache_clear()


def test_review_rules(meshlab: Run) -> None:
    findings = meshlab("review", "starter", "--json").document["findings"]
    assert [f["components"] for f in findings if f["rule"] == "rack-label"] == [["worker-1"], ["worker-2"]]
    failures = [f["message"].split()[1] for f in findings if f["rule"] == "plugin-failed"]
    assert failures == ["broken-import", "broken-rule"]


def test_check_runs_the_rules_and_names_broken_ones() -> None:
    result = starter().check(against=starter().update("worker-1", labels={"rack": "a"}))
    assert not result.passed
    assert "rack-label" in result.to_markdown()
    assert "broken-rule" in result.to_markdown()


def test_check_fails_if_a_plugin_cannot_run_on_either_spec() -> None:
    problems = starter().check(against="starter").to_frame().loc["review", "problems"]
    assert "broken-import" in problems and "broken-rule" in problems


def test_a_spec_can_accept_the_rule_of_a_plugin_that_did_not_load() -> None:
    spec = starter().to_dict() | {"accepted-risks": [{"rule": "not-loaded", "reason": "Known."}]}
    assert "rack-label" in {finding.rule for finding in load(spec).review()}


def test_importers(meshlab: Run, tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    (tmp_path / "rack.hosts").write_text("worker-9 10.40.0.99\n")
    assert "10.40.0.99" in meshlab("import", str(tmp_path / "rack.hosts")).stdout
    assert caplog.text.count("broken-importer of example-plugin") == 1
    (tmp_path / "rack.hosts").write_text("worker-9\n")
    result = meshlab("import", str(tmp_path / "rack.hosts"))
    assert result.returncode == 2
    assert "hosts of example-plugin" in result.stderr


@pytest.mark.parametrize(
    ("fields", "exit_code"),
    [
        ({"memory": 2**36, "cores": 8, "disks": (Disk("sda", 1e12),)}, 0),
        ({"memory": "64GiB"}, 2),
        ({"cores": "8"}, 2),
        ({"disks": (Disk("sda", "1TB"),)}, 2),
        ({"ram": 2**36}, 2),
    ],
    ids=str,
)
def test_an_importer_must_return_the_models_types(
    meshlab: Run, tmp_path, monkeypatch, fields, exit_code
) -> None:
    [hosts] = [entry for entry in entry_points(group="meshlab.importers") if entry.name == "hosts"]
    machine = PartialComponent(Machine, "worker-9", {"address": "10.40.0.99"} | fields)
    monkeypatch.setattr(hosts.load(), "read", lambda *_: PartialSpec((machine,)))
    (tmp_path / "rack.hosts").write_text("worker-9\n")
    result = meshlab("import", str(tmp_path / "rack.hosts"))
    assert result.returncode == exit_code
    if exit_code:
        assert all(word in result.stderr for word in ("hosts of example-plugin", "worker-9", *fields))


def test_log_parsers_and_diagnoses(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    (tmp_path / "a.log").write_text("SIGNER~2026-11-28T03:12:00Z~worker-2~key slot 3 is locked\n")
    assert "the signer of worker-2 is locked" in repr(load_incident(tmp_path / "a.log", starter()))
    assert "broken-parser" in caplog.text
    assert "broken-diagnoses" in caplog.text
    assert "confidential" not in caplog.text
