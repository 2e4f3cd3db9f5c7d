"""Results match SCRAM where the Open-PSA specification is ambiguous."""

from __future__ import annotations

from pathlib import Path

import pytest
from scram_beside import scram
from small_models import answers, document, gate, tree, written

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


def expression(words: str) -> str:
    return "".join(word if word.startswith("<") else f'<float value="{word}"/>' for word in words.split())


def test_scram_gives_the_same_probability_for_every_expression(tmp_path: Path) -> None:
    gates = [gate(f"{name}-top", f'<basic-event name="{name}"/>') for name in EXPRESSIONS]
    events = [
        f'<define-basic-event name="{name}">{expression(words)}</define-basic-event>'
        for name, words in EXPRESSIONS.items()
    ]
    file = written(tmp_path, document(tree("t", *gates, *events)))
    assert answers(file) == pytest.approx(scram(file), rel=5e-6)


@pytest.mark.parametrize("model", ["beta-factor", "MGL", "alpha-factor", "phi-factor"])
def test_scram_gives_the_same_probability_for_every_model_of_common_causes(
    model: str, tmp_path: Path
) -> None:
    members = "".join(f'<basic-event name="m{i}"/>' for i in range(4))
    values = ["0.1"] if model == "beta-factor" else ["0.7", "0.2", "0.1"]
    factors = "".join(f"<factor>{expression(value)}</factor>" for value in values)
    group = (
        f'<define-CCF-group name="g" model="{model}"><members>{members}</members>'
        f"<distribution>{expression('0.1')}</distribution><factors>{factors}</factors></define-CCF-group>"
    )
    top = gate("top", f'<atleast min="2">{members}</atleast>')
    file = written(tmp_path, document(tree("t", top), group))
    assert answers(file) == pytest.approx(scram(file), rel=5e-6)
