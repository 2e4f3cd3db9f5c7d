"""No row of the vocabulary is dead: a watch, or a rule, names each."""

from __future__ import annotations

from pathlib import Path

import pytest
from found_in import evidence

from meshlab.emulate.faults.said import sayings
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.detect.table import findings
from meshlab.incident.rank.ranking import rank
from meshlab.incident.rank.simulation.candidates import candidates
from meshlab.incident.rank.watched import word_of
from meshlab.live import yaml_text
from meshlab.model import Topology

EXAMPLES = yaml_text.load(Path(__file__).with_name("named.yaml").read_text(encoding="utf-8"))
BY_ANSWERS = {"talos-away"}
"""Named by what a watch is answered, as tests/incident/collect/observe/test_credible.py holds."""
BY_STATE = {"replicas-unavailable"}
"""Named by the state at capture; see tests/incident/test_state_at_capture.py."""


def test_every_fault_is_a_candidate_or_has_lines_that_name_it(cluster: Topology) -> None:
    """That what the embedded cluster says is read as its fault is held in tests/emulate/faults/test_said.py."""
    watched = {word_of(one, cluster) for one in candidates(cluster) if one.fault}
    without_signature = {name for name, fault in FAULTS.items() if not fault.signatures}
    assert without_signature - watched - BY_ANSWERS - BY_STATE - sayings().keys() - EXAMPLES.keys() == set()


@pytest.mark.parametrize("word", EXAMPLES)
def test_its_lines_make_a_fault_a_cause(word: str) -> None:
    seen = evidence(EXAMPLES[word])
    assert FAULTS[word] in [one.fault for one in rank(findings(seen), seen).causes]
