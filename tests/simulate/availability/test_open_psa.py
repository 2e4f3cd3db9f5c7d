"""Compare the exact engine with SCRAM, and with the published results of the Aralia fault trees."""

from __future__ import annotations

from pathlib import Path

import pytest
from open_psa import read_fault_tree, run_scram, write_fault_tree

from meshlab.model.spec import reference
from meshlab.simulate.availability import availability, structure
from meshlab.simulate.availability.diagrams.compiler import compile_circuit
from meshlab.simulate.availability.diagrams.cut_sets import minimal_cut_sets
from meshlab.simulate.availability.exact.importance import compute_importance
from meshlab.simulate.availability.trees.formula import to_failure_circuit
from meshlab.simulate.availability.trees.rates import collect_rates, to_unavailabilities

# Cut set counts and probabilities published with the Aralia trees. The exception is das9204, for which three
# engines agree on 2.16942e-11.
PUBLISHED = {
    "baobab2": (4805, 7.13018e-04),
    "chinese": (392, 1.17058e-03),
    "das9201": (14217, 1.34237e-02),
    "das9204": (16704, 2.16942e-11),
    "das9205": (17280, 1.38408e-08),
    "das9206": (19518, 2.29687e-01),
    "das9209": (82_000_000_000, 1.05800e-13),
    "edf9205": (21308, 2.09351e-01),
    "edfpa15b": (2910473, 3.62737e-01),
    "edfpa15p": (27870, 7.36302e-02),
    "isp9603": (3434, 3.23326e-03),
    "isp9605": (5630, 1.37171e-05),
    "isp9607": (150436, 9.49510e-07),
}


@pytest.mark.parametrize("model", PUBLISHED)
def test_aralia_results_match_published_values(model: str, aralia: Path) -> None:
    count, probability = PUBLISHED[model]
    formula, down = read_fault_tree(aralia / f"{model}.xml")
    diagrams = compile_circuit(to_failure_circuit(formula))
    actual, measures = compute_importance(diagrams, down)
    assert actual == pytest.approx(probability, rel=5e-6, abs=0)
    assert minimal_cut_sets(diagrams).count() == count
    assert len(measures) == len(down)
    assert sum(measure.shapley for measure in measures) == pytest.approx(1.0)


@pytest.mark.parametrize("model", ["chinese", "das9204", "isp9603", "isp9605"])
def test_aralia_probability_and_derivatives_match_scram(model: str, aralia: Path) -> None:
    """SCRAM prints six digits, and calls Birnbaum's measure the marginal importance factor (MIF)."""
    formula, down = read_fault_tree(aralia / f"{model}.xml")
    actual, measures = compute_importance(compile_circuit(to_failure_circuit(formula)), down)
    report = run_scram(aralia / f"{model}.xml")
    [expected] = report.iter("sum-of-products")
    assert actual == pytest.approx(float(expected.attrib["probability"]), rel=5e-6, abs=0)
    slopes = {event.attrib["name"]: float(event.attrib["MIF"]) for event in report.findall(".//importance/*")}
    for measure in measures[:5]:
        assert measure.birnbaum == pytest.approx(slopes[measure.component], rel=5e-6, abs=0)


@pytest.mark.parametrize("service", ["etcd", "kubernetes-api", "mesh", "solana", "management"])
def test_service_matches_scram(service: str, tmp_path: Path) -> None:
    cluster = reference()
    file = tmp_path / "service.xml"
    write_fault_tree(file, structure(cluster)[service], to_unavailabilities(collect_rates(cluster, service)))
    [expected] = run_scram(file).iter("sum-of-products")
    actual = availability(cluster, service)[service]
    assert actual.unavailability == pytest.approx(float(expected.attrib["probability"]), rel=5e-6)
    assert actual.cut_set_count == int(expected.attrib["products"])
