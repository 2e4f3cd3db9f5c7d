"""The consent checks of `make test-talos`, and its scenarios on the emulator."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from rehearse import HERE, build_consent_phrase, main, prepare

import meshlab
from meshlab.live.talos.disks import Partition
from support.addresses import network
from support.doc_snippets import MAKE_OPTIONS, ROOT, read_example


@pytest.fixture(autouse=True)
def isolated_state(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MESHLAB_STATE", str(tmp_path / "state"))


@pytest.fixture
def spec(tmp_path: Path) -> Iterator[str]:
    """The example spec, with its machines emulated in maintenance mode."""
    path = tmp_path / "cluster.yaml"
    path.write_text((HERE / "cluster.yaml").read_text().replace("10.77.", f"{network(6)}."))
    live = meshlab.load(path).emulate()
    yield str(path)
    live.stop_emulator()


def test_a_spec_with_aws_is_refused(capsys: pytest.CaptureFixture[str]) -> None:
    assert main([str(HERE.parents[1] / "data" / "starter.yaml"), "embedded"]) == 2
    assert "AWS site cloud" in capsys.readouterr().err


@pytest.mark.long
@pytest.mark.nightly
@pytest.mark.embedded
def test_consent_covers_only_listed_unconfigured_disks(spec: str, capsys: pytest.CaptureFixture[str]) -> None:
    lab = prepare(spec, "embedded", full=False)
    phrase, (disk, *others) = build_consent_phrase(lab), lab.disks["cp-2"]
    refused = ["", "yes"]
    for change in ({"serial": "another"}, {"partitions": (Partition("backups", 0, 1),)}):
        lab.disks["cp-2"] = (replace(disk, **change), *others)
        refused.append(build_consent_phrase(lab))
    for consent in refused:
        assert main([spec, "embedded", "--consent", consent]) == 2
        printed = capsys.readouterr().out
        assert re.findall(r"WIPED: (\S+)", printed) == ["/dev/vda"] * 3
        assert phrase in printed

    plan = lab.live.plan()
    plan.apply(plan.approval, until="talos/cp-1-config").abort()
    assert main([spec, "embedded", "--consent", phrase]) == 2
    assert "cp-1" in capsys.readouterr().err


@pytest.mark.long
@pytest.mark.nightly
@pytest.mark.embedded
@pytest.mark.parametrize("flags", [[], ["FULL=1"]], ids=["etcd", "full"])
def test_the_scenarios_pass_on_the_emulator(spec: str, flags: list[str]) -> None:
    phrase = build_consent_phrase(prepare(spec, "embedded", full=False))
    [command] = read_example("make test-talos")
    variables = [
        f"SPEC={spec}",
        "TARGET=embedded",
        f"CONSENT={phrase}",
        *flags,
    ]  # the last value of each wins
    assert subprocess.run([*command, *MAKE_OPTIONS, *variables], cwd=ROOT, check=False).returncode == 0
