"""The built-in catalogue is valid, and every example is classified correctly after parsing."""

from __future__ import annotations

import re
import shlex
from collections import defaultdict

import pytest
from detector_harness import build_evidence

from meshlab.incident.advise.actions import build_advice
from meshlab.incident.catalogue.schema import RuleReader, fault_from_dict, fault_to_dict
from meshlab.incident.catalogue.table import BUILT_IN, FAULTS, GROUPS
from meshlab.incident.detect.interface import UNNAMED_MACHINE, IncidentFinding
from meshlab.incident.parse.kinds import KINDS
from meshlab.model.spec import data_file


def test_built_in_files_pass_the_checks_for_user_rules() -> None:
    readers = [RuleReader.read(data_file(f"faults/{group}.yaml"), group) for group in GROUPS]
    for reader in readers:
        reader.verify(KINDS, {*KINDS, *FAULTS, *(fault.kind for fault in FAULTS.values())})
    assert [str(problem) for reader in readers for problem in reader.problems] == []
    assert sum(len(reader.faults) for reader in readers) == len(BUILT_IN.entries)


def test_every_fault_with_signatures_has_a_counterexample() -> None:
    entries = (fault for fault in BUILT_IN.entries.values() if fault.signatures)
    assert [
        fault.id for fault in entries if not any(signature.ignores for signature in fault.signatures)
    ] == []


def test_examples_are_classified_correctly() -> None:
    examples = [
        (matcher, text, text in matcher.signature.matches)
        for matcher in BUILT_IN.matchers
        for text in (*matcher.signature.matches, *matcher.signature.ignores)
    ]
    texts = sorted({text for _, text, _ in examples})
    parsed = build_evidence({f"{number}.log": f"{text}\n" for number, text in enumerate(texts)})
    matched = defaultdict(list)
    for match in parsed.signature_matches:
        matched[texts[int(match.row.source.removesuffix(".log"))]].append(match.matcher)
    wrong = [
        (matcher.fault.id, text, [other.fault.id for other in matched[text]])
        for matcher, text, expected in examples
        if (matcher in matched[text]) != expected
    ]
    assert wrong == []


@pytest.mark.parametrize("value", [None, "node-1", "x; reboot", "$(id)", "--all", "a'b"])
def test_every_fault_has_commands_that_can_be_pasted(value: str | None) -> None:
    details = dict.fromkeys(("node", "address", "pod", "namespace", "host", "port"), value) if value else {}
    for fault in FAULTS.values():
        finding = IncidentFinding(
            fault.kind, UNNAMED_MACHINE, "", fault=fault.id, details=details, corroborated=True
        )
        commands = build_advice(finding)["commands"]
        assert commands, fault.id
        for command in commands:
            assert not re.search(rf"[{{}};$]|{UNNAMED_MACHINE}|\s[A-Z]{{3,}}(\s|$)", command), command
            if value != "node-1":
                assert {value, "reset", "restart"}.isdisjoint(shlex.split(command)), command


def test_fault_definition_round_trips() -> None:
    for fault in FAULTS.values():
        assert fault_to_dict(fault_from_dict(fault_to_dict(fault))) == fault_to_dict(fault)
