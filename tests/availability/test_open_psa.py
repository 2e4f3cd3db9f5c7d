"""Compare imported and exported fault trees with published results, SCRAM and CUDD."""

from __future__ import annotations

import json
import re
import subprocess
from pathlib import Path

import pytest
from scram_runner import run_scram

from meshlab.availability import structure
from meshlab.availability.diagrams.compiler import compile_circuit
from meshlab.availability.diagrams.cut_sets import minimal_cut_sets
from meshlab.availability.exact.importance import compute_importance
from meshlab.availability.exact.services import availability
from meshlab.availability.exact.solve import solve
from meshlab.availability.trees.open_psa.read import read_open_psa
from meshlab.availability.trees.open_psa.write import to_open_psa
from meshlab.availability.trees.rates import collect_rates, to_unavailabilities
from meshlab.model.spec import reference
from support import needs
from support.clock import WAIT_TIMEOUT_S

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
    tree = read_open_psa(aralia / f"{model}.xml")
    result = solve(tree)
    assert result.status == "exact"
    assert result.probability == pytest.approx(probability, rel=5e-6)
    assert result.cut_set_count == count
    assert len(result.importance) == len(tree.events)
    assert sum(measure.shapley for measure in result.importance) == pytest.approx(1.0)


@pytest.mark.parametrize("model", ["chinese", "das9204", "isp9605"])
def test_aralia_probability_matches_scram(model: str, aralia: Path) -> None:
    tree = read_open_psa(aralia / f"{model}.xml")
    actual = solve(tree, cut_sets=False).probability
    assert {tree.top: actual} == pytest.approx(run_scram(aralia / f"{model}.xml"), rel=5e-6)


@pytest.mark.parametrize("service", ["etcd", "kubernetes-api", "mesh", "solana", "management"])
def test_service_probability_matches_scram(service: str, tmp_path: Path) -> None:
    cluster = reference()
    file = tmp_path / "service.xml"
    rates = collect_rates(cluster, service)
    file.write_text(to_open_psa(structure(cluster)[service], to_unavailabilities(rates), service))
    actual = availability(cluster, service)[service].unavailability
    assert [actual] == pytest.approx(list(run_scram(file).values()), rel=5e-6)


def test_probability_and_derivatives_match_cudd(aralia: Path, tmp_path: Path) -> None:
    """CUDD, through the dd package, uses an independent variable order and traversal."""
    python = needs.solver("dd", "dd with CUDD")
    tree = read_open_psa(aralia / "isp9603.xml")
    circuit = tree.circuit()
    down = dict(tree.events)
    total, measures = compute_importance(compile_circuit(circuit), down)
    cases = [down]
    for measure in measures[:5]:
        cases += [down | {measure.component: 1.0}, down | {measure.component: 0.0}]
    gates = [(gate.op, gate.args, gate.k) for gate in circuit.gates]
    request = {
        "events": circuit.events,
        "order": circuit.events,
        "gates": gates,
        "top": circuit.top,
        "cases": cases,
    }
    (tmp_path / "tree.json").write_text(json.dumps(request))
    script = Path(__file__).parents[2] / "benchmarks/cudd/solve.py"
    output = subprocess.check_output([python, script, tmp_path / "tree.json"])
    expected, *conditional = json.loads(output)["probabilities"]
    assert total == pytest.approx(expected, rel=1e-9)
    for measure, failed, working in zip(measures[:5], conditional[::2], conditional[1::2], strict=True):
        assert measure.birnbaum == pytest.approx(failed - working, rel=1e-7)


@pytest.mark.long
def test_large_non_coherent_tree_matches_published_count(
    aralia: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("meshlab.availability.exact.solve._MIN_HULL_TIME_S", WAIT_TIMEOUT_S)
    result = solve(read_open_psa(aralia / "das9701.xml"), timeout=2 * WAIT_TIMEOUT_S)
    assert result.probability == pytest.approx(7.44694e-02, rel=1e-5)
    assert result.cut_set_count == 26_299_506


@pytest.mark.long
def test_exceeding_node_limit_returns_valid_bounds(aralia: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("meshlab.availability.exact.solve.is_counter_installed", lambda: False)
    exact = 2.09977e-02  # published; 75,000 nodes in the best order we know
    result = solve(read_open_psa(aralia / "edfpa14r.xml"), max_nodes=60_000, timeout=WAIT_TIMEOUT_S)
    assert result.status == "bounds"
    assert result.probability is None
    low, high = result.bounds
    assert 0.95 * exact < low < exact < high < 10 * exact
    assert result.to_dict()["bounds"] == [low, high]


def test_invalid_names_become_distinct_identifiers() -> None:
    from meshlab.availability.trees.formula import AllOf, Works

    text = to_open_psa(AllOf((Works("a--b"), Works("a-b"), Works("1x"))), {"a--b": 0.5}, "s")
    assert {"a_b", "a_b_2", "x_1x"} <= set(re.findall(r'define-basic-event name="([^"]+)"', text))


def test_export_round_trip_preserves_cut_set_count(tmp_path: Path) -> None:
    formula = structure(reference())["mesh"]
    file = tmp_path / "mesh.xml"
    file.write_text(to_open_psa(formula, {}, "mesh"))
    reloaded = minimal_cut_sets(compile_circuit(read_open_psa(file).circuit()))
    assert reloaded.count() == availability(reference(), "mesh")["mesh"].cut_set_count
