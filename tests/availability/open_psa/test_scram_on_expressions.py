"""Results match SCRAM where the Open-PSA specification is ambiguous."""

from __future__ import annotations

from pathlib import Path

import pytest
from scram_runner import run_scram
from small_models import document_xml, gate_xml, solve_files, tree_xml, write_model

EXPRESSIONS = {
    "tested": "<periodic-test> 1e-4 730 100 8760 </periodic-test>",
    "repaired": "<periodic-test> 1e-4 2e-3 730 100 8000 </periodic-test>",
    "in-test": "<periodic-test> 1e-4 2e-4 2e-3 730 100 0.05 40 0 0.9 0.1 5970 </periodic-test>",
    "in-use": "<periodic-test> 1e-4 2e-4 2e-3 730 100 0.05 40 1 0.9 0.1 5970 </periodic-test>",
    "between": "<periodic-test> 1e-4 2e-4 2e-3 730 100 0.05 40 0 0.9 0.1 8000 </periodic-test>",
    "on-demand": "<GLM> 0.1 1e-4 1e-3 500 </GLM>",
    "worn": "<Weibull> 9000 1.5 10 1000 </Weibull>",
    "modulo": "<abs> <div> <mod> -9.5 5.9 </mod> 10 </div> </abs>",
}


def expression_xml(words: str) -> str:
    return "".join(word if word.startswith("<") else f'<float value="{word}"/>' for word in words.split())


def test_expressions_match_scram(tmp_path: Path) -> None:
    gates = [gate_xml(f"{name}-top", f'<basic-event name="{name}"/>') for name in EXPRESSIONS]
    events = [
        f'<define-basic-event name="{name}">{expression_xml(words)}</define-basic-event>'
        for name, words in EXPRESSIONS.items()
    ]
    file = write_model(tmp_path, document_xml(tree_xml("t", *gates, *events)))
    assert solve_files(file) == pytest.approx(run_scram(file), rel=5e-6)


@pytest.mark.parametrize("model", ["beta-factor", "MGL", "alpha-factor", "phi-factor"])
def test_common_cause_models_match_scram(model: str, tmp_path: Path) -> None:
    members = "".join(f'<basic-event name="m{i}"/>' for i in range(4))
    values = ["0.1"] if model == "beta-factor" else ["0.7", "0.2", "0.1"]
    factors = "".join(f"<factor>{expression_xml(value)}</factor>" for value in values)
    group = (
        f'<define-CCF-group name="g" model="{model}"><members>{members}</members>'
        f"<distribution>{expression_xml('0.1')}</distribution><factors>{factors}</factors></define-CCF-group>"
    )
    top = gate_xml("top", f'<atleast min="2">{members}</atleast>')
    file = write_model(tmp_path, document_xml(tree_xml("t", top), group))
    assert solve_files(file) == pytest.approx(run_scram(file), rel=5e-6)
