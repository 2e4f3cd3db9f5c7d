"""A new user's guesses lead to the answer."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable
from inspect import signature
from pathlib import Path

import pytest
from command_line import CliResult

import meshlab as package
from meshlab.api.analysis.check import DesignCheck
from meshlab.base.messages.guesses import GUESSES_BY_ANSWER
from meshlab.commands import cli
from meshlab.commands.simulate import fail
from meshlab.emulate import lifecycle, running
from meshlab.provision.plan.field_diff import FieldDiff


@pytest.mark.parametrize(
    ("guess", "answer"),
    [
        (lambda c: c.nodes, "'machines'"),
        (lambda c: c.get_nodes, "'machines'"),
        (lambda c: c.monthly_cost, "'cost'"),
        (lambda c: c.zone, "'zones'"),
        (lambda c: c.diff, "'check'"),
        (lambda c: c.add_disk, "update(name, disks="),
        (lambda c: c.capacity(horizon=24), "24mo"),
        (lambda c: c.capacity(months=24), "'horizon'"),
        (lambda c: c.review().df, "'to_frame'"),
        (lambda c: c.cost().total, "'total_usd_per_month'"),
        (lambda c: c.review().xyz, "findings"),
        (lambda c: package.diff(c, c), "check(against="),
        (lambda c: package.forecast, "cluster.capacity()"),
        (lambda c: package.hardened, 'load("hardened")'),
    ],
)
def test_python_guesses(guess: Callable, answer: str) -> None:
    with pytest.raises((AttributeError, package.InputError), match=re.escape(answer)):
        guess(package.reference())


@pytest.mark.parametrize(
    ("guess", "answer"),
    [
        ("nodes", "'show'"),
        ("deploy", "'apply'"),
        ("post-mortem", "'incident'"),
        ("site", "'report'"),
        ("diff data/starter.yaml reference", "meshlab check"),
        ("check data/starter.yaml --against origin/main", "git worktree add --detach ../base origin/main"),
        ("fail reference --zone us-east-1a", "components without an option"),
        ("review --spec reference", "spec without an option"),
        ("cost starter --output json", "--json"),
        ("capacity starter --horizon 36", "36mo"),
    ],
)
def test_command_guesses(meshlab: Callable[..., CliResult], guess: str, answer: str) -> None:
    result = meshlab(*guess.split())
    assert result.returncode == 2
    assert answer in result.stderr


def test_an_ordinary_workload_is_sent_to_applications() -> None:
    spec = package.reference().to_dict()
    indexer = {"name": "indexer", "replicas": 2, "cores": 4, "memory": "8GiB"}
    with pytest.raises(package.InputError, match="`applications`"):
        package.load(spec | {"workloads": [*spec["workloads"], indexer | {"role": "generic"}]})
    assert "indexer" in package.load(spec | {"applications": [indexer]}).topology


def test_every_suggestion_exists() -> None:
    owners = (package, package.reference(), package.Incident, DesignCheck, package.reference().cost())
    owners += (package.reference()["ethereum"],)
    functions = (package.Cluster.simulate, package.Cluster.check, fail)
    arguments = (signature(function).parameters for function in functions)
    known = set().union(*map(dir, owners), *arguments, *cli.COMMANDS.values(), ["json"])
    assert {answer.partition("(")[0] for answer in GUESSES_BY_ANSWER} <= known


def test_long_values_are_cut_where_they_differ() -> None:
    image = f"factory.talos.dev/installer/{'ab' * 100}"
    diff = FieldDiff("machine.install.image", f"{image}:v1.13.8", f"{image}:v1.13.9")
    for text in (str(diff), "\n".join(diff.lines())):
        assert re.findall(r"v1\.13\.\d", text) == ["v1.13.8", "v1.13.9"]
        assert image not in text


def test_an_emulator_of_an_older_release_says_so(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    lifecycle._write_pid_file(tmp_path, os.getpid())
    running.warn_about_other_release(tmp_path)
    assert not caplog.text
    file = tmp_path / running.SUPERVISOR_FILE
    record = json.loads(file.read_text())
    del record["version"]
    file.write_text(json.dumps(record))
    running.warn_about_other_release(tmp_path)
    file.unlink()
    assert "0.3.0 or earlier" in caplog.text
    assert f"meshlab emulate down {tmp_path}" in caplog.text
