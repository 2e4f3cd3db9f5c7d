"""An accepted warning stays visible, but no longer fails a strict review."""

from dataclasses import replace

import pytest
from typer.testing import CliRunner

import meshlab
from meshlab.commands.cli import app
from meshlab.model import InputError
from meshlab.model.spec import data_file, dump, parse

TRADE_OFFS = {"shared-fate-vault-etcd"}


def accept(entry):
    return parse(f"{data_file('reference.yaml').read_text()}accepted-risks: [{entry}]\n")


def test_the_starter_passes_a_strict_review_and_names_its_risks():
    result = CliRunner().invoke(app, ["review", "starter", "--fail-on", "warning", "--verbose"])
    assert result.exit_code == 0
    assert all(rule in result.stdout for rule in TRADE_OFFS)


def test_the_starter_accepts_exactly_its_warnings():
    findings = meshlab.review(replace(meshlab.starter(), accepted_risks=()))
    assert {finding.rule for finding in findings if finding.severity != "info"} == TRADE_OFFS


def test_an_error_cannot_be_accepted():
    first = meshlab.review(accept("{rule: asg-around-etcd, reason: convenient}"))[0]
    assert (first.rule, first.severity, first.accepted) == ("asg-around-etcd", "error", "")


@pytest.mark.parametrize(
    ("entry", "named"),
    [
        ("{rule: shared-fate-vault, reason: cost}", "shared-fate-vault-etcd"),
        ("{rule: even-voters}", "reason"),
    ],
)
def test_a_wrong_entry_is_refused(entry, named):
    with pytest.raises(InputError, match=named):
        meshlab.review(accept(entry))


@pytest.mark.parametrize("compact", [False, True])
def test_reasons_survive_an_edit_and_a_save(compact):
    starter = meshlab.starter()
    saved = parse(dump(starter.remove("jobs"), compact=compact))
    assert saved.accepted_risks == starter.accepted_risks != ()
