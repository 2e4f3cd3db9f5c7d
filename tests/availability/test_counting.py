"""Tests for the CNF encoding, the model counter process, and the fallback for trees too large for BDDs."""

from __future__ import annotations

import time
from itertools import combinations, pairwise, product
from pathlib import Path

import numpy as np
import psutil
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from small_circuits import brute_force_probability, circuits

from meshlab.availability.diagrams.bdd import SolverStopped, TooManyNodes
from meshlab.availability.diagrams.compiler import ModuleDecomposition, SolverLimits, compile_circuit
from meshlab.availability.exact import counting, solve
from meshlab.availability.exact.counting import CnfFormula, encode_cnf, solve_by_counting
from meshlab.availability.exact.evaluate import evaluate_probabilities
from meshlab.availability.exact.solver_venv import find_solver_python, format_install_command
from meshlab.availability.trees.circuit import Circuit, CircuitBuilder
from meshlab.availability.trees.fault_tree import FaultTree
from meshlab.availability.trees.open_psa.read import read_open_psa
from meshlab.model.errors import MeshlabError
from support import needs
from support.clock import WAIT_TIMEOUT_S

ANY_CIRCUIT = st.one_of(circuits(), circuits(coherent=False))


def make_pair_chain(pairs: int) -> Circuit:
    """Return an OR of adjacent event pairs. It is easy to solve, but needs more than ten BDD nodes."""
    builder = CircuitBuilder([f"e{i}" for i in range(pairs)])
    events = [builder.event(f"e{i}") for i in range(pairs)]
    return builder.build(builder.any_of([builder.all_of([a, b]) for a, b in pairwise(events)]))


def make_hard_circuit(events: int, sets: int) -> Circuit:
    """Return an OR of random triples. Its treewidth is so high that the counter takes minutes."""
    rng = np.random.default_rng(3)
    builder = CircuitBuilder([f"e{i}" for i in range(events)])
    literal = [builder.event(f"e{i}") for i in range(events)]
    chosen = [rng.choice(events, 3, replace=False) for _ in range(sets)]
    return builder.build(builder.any_of([builder.all_of([literal[i] for i in triple]) for triple in chosen]))


def is_satisfied(cnf: CnfFormula, events: int, assignment: tuple[bool, ...]) -> bool:
    """Evaluate the CNF by unit propagation, which must determine every gate variable."""
    value = {i + 1: is_true for i, is_true in enumerate(assignment)}
    changed = True
    while changed:
        changed = False
        for clause in cnf.clauses:
            unassigned = [literal for literal in clause if abs(literal) not in value]
            if any(value.get(abs(literal)) == (literal > 0) for literal in clause):
                continue
            if not unassigned:
                return False
            if len(unassigned) == 1:
                value[abs(unassigned[0])] = unassigned[0] > 0
                changed = True
    assert len(value) == cnf.variables
    return True


@settings(max_examples=60, deadline=None, derandomize=True)
@given(ANY_CIRCUIT)
def test_cnf_matches_circuit(circuit: Circuit) -> None:
    split = ModuleDecomposition(circuit)
    for root in split.roots:
        module = split.extract_module(root)
        cnf = encode_cnf(module)
        for assignment in product((False, True), repeat=len(module.events)):
            failed = [name for name, lost in zip(module.events, assignment, strict=True) if lost]
            assert is_satisfied(cnf, len(module.events), assignment) == module.evaluate(failed)


@pytest.mark.parametrize("k", range(1, 6))
def test_at_least_encoding(k: int) -> None:
    cnf = CnfFormula(5)
    cnf.clauses.append([cnf.add_at_least(k, [1, 2, 3, 4, 5])])
    for assignment in product((False, True), repeat=5):
        assert is_satisfied(cnf, 5, assignment) == (sum(assignment) >= k)


@pytest.fixture
def forced_counter(monkeypatch: pytest.MonkeyPatch) -> None:
    needs.solver("pyganak", "pyganak")

    def raise_too_many_nodes(*_: object) -> None:
        raise TooManyNodes("as if")

    monkeypatch.setattr(counting, "compile_module", raise_too_many_nodes)


@settings(max_examples=8, deadline=None, derandomize=True)
@given(ANY_CIRCUIT, st.lists(st.floats(0.0, 1.0), min_size=5, max_size=5))
def _check_counter(circuit: Circuit, values: list[float]) -> None:
    down = dict(zip(circuit.events, values, strict=False))
    assert solve_by_counting(circuit, down, SolverLimits()) == pytest.approx(
        brute_force_probability(circuit, down), abs=1e-12
    )


@pytest.mark.usefixtures("forced_counter")
def test_counter_matches_enumeration() -> None:
    _check_counter()


@pytest.mark.parametrize("name", ["das9201", "das9206", "edf9205", "isp9602", "isp9607"])
def test_counter_matches_bdd_on_aralia_trees(
    name: str, aralia: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    needs.solver("pyganak", "pyganak")
    monkeypatch.setattr(counting, "_MAX_BDD_NODES", 40)
    counted_sizes: list[int] = []
    run_counter = counting._run_counter

    def record_call(module: Circuit, q: list[float], limits: SolverLimits) -> float:
        counted_sizes.append(len(module.events))
        return run_counter(module, q, limits)

    monkeypatch.setattr(counting, "_run_counter", record_call)
    tree = read_open_psa(aralia / f"{name}.xml")
    down = tree.events
    circuit = tree.circuit()
    exact = evaluate_probabilities(
        compile_circuit(circuit), np.array([[down[event]] for event in circuit.events])
    )[0]
    assert solve_by_counting(circuit, down, SolverLimits()) == pytest.approx(float(exact), rel=1e-12)
    assert max(counted_sizes, default=0) > 24, "nothing was left for the counter"


@pytest.mark.usefixtures("forced_counter")
def test_counter_is_precise_for_rare_events() -> None:
    circuit = make_pair_chain(30)
    down = dict.fromkeys(circuit.events, 1e-7)
    exact = float(evaluate_probabilities(compile_circuit(circuit), np.full((30, 1), 1e-7))[0])
    assert solve_by_counting(circuit, down, SolverLimits()) == pytest.approx(exact, rel=1e-13)


@pytest.mark.usefixtures("forced_counter")
def test_formula_larger_than_pipe_buffer_is_delivered(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The fake counter starts slowly and prints the number of weights that it received."""
    (tmp_path / "tells_how_many.py").write_text(
        "import json, sys, time; time.sleep(0.5); print(len(json.load(sys.stdin)['q']))"
    )
    monkeypatch.setattr(counting, "WORKER", str(tmp_path / "tells_how_many.py"))
    assert solve_by_counting(make_pair_chain(5_000), {}, SolverLimits()) == 5_000


@pytest.mark.long
@pytest.mark.usefixtures("forced_counter")
def test_wide_gates_are_split() -> None:
    """The expected value comes from the recurrence for "no two neighbours out of 120 are both down"."""
    q = 1e-3
    up = 1.0
    down = 0.0
    for _ in range(120):
        up, down = (up + down) * (1 - q), up * q
    circuit = make_pair_chain(120)
    assert max(len(clause) for clause in encode_cnf(circuit).clauses) <= 21
    result = solve_by_counting(
        circuit, dict.fromkeys(circuit.events, q), SolverLimits(deadline=time.monotonic() + WAIT_TIMEOUT_S)
    )
    assert result == pytest.approx(1 - (up + down), rel=1e-9)


@pytest.mark.usefixtures("forced_counter")
def test_timeout_kills_counter_process() -> None:
    circuit = make_hard_circuit(120, 260)
    with pytest.raises(SolverStopped):
        solve_by_counting(
            circuit, dict.fromkeys(circuit.events, 0.3), SolverLimits(deadline=time.monotonic() + 1.5)
        )
    assert not [
        child for child in psutil.Process().children() if "counter_process" in " ".join(child.cmdline())
    ]


@pytest.mark.usefixtures("forced_counter")
def test_counter_failure_reports_reason(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(counting, "WORKER", "no_such_process.py")
    with pytest.raises(counting.CounterFailed, match="no_such_process"):
        solve_by_counting(make_pair_chain(6), {}, SolverLimits())


TREE = """<opsa-mef><define-fault-tree name="t"><define-gate name="top"><or>{pairs}</or></define-gate>
</define-fault-tree><model-data>{events}</model-data></opsa-mef>"""


@pytest.fixture
def tree(tmp_path) -> FaultTree:  # type: ignore[no-untyped-def]
    """All pairs of six events plus a chain of thirty, which needs more than ten BDD nodes."""
    names = [f"e{i}" for i in range(30)]
    event_pairs = [*combinations(names[:6], 2), *pairwise(names)]
    pairs = "".join(f'<and><basic-event name="{a}"/><basic-event name="{b}"/></and>' for a, b in event_pairs)
    events = "".join(
        f'<define-basic-event name="{n}"><float value="0.01"/></define-basic-event>' for n in names
    )
    file = tmp_path / "tree.xml"
    file.write_text(TREE.format(pairs=pairs, events=events))
    return read_open_psa(file)


@pytest.mark.long
def test_counter_fallback_is_checked_against_bounds(tree: FaultTree, monkeypatch: pytest.MonkeyPatch) -> None:
    needs.solver("pyganak", "pyganak")
    monkeypatch.setattr(counting, "_MAX_BDD_NODES", 10)
    exact = solve.solve(tree)
    result = solve.solve(tree, timeout=WAIT_TIMEOUT_S, max_nodes=10)
    assert (exact.status, result.status) == ("exact", "exact, probability only")
    assert result.probability == pytest.approx(exact.probability, rel=1e-12)
    assert result.to_dict()["importance"] == []
    monkeypatch.setattr(solve, "solve_by_counting", lambda *_: 2.0)
    with pytest.raises(MeshlabError, match="outside the proven bounds"):
        solve.solve(tree, timeout=WAIT_TIMEOUT_S, max_nodes=10)


def test_missing_counter_returns_bounds_and_hint(tree: FaultTree, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(solve, "is_counter_installed", lambda: False)
    result = solve.solve(tree, timeout=WAIT_TIMEOUT_S, max_nodes=10)
    assert result.status == "bounds"
    assert format_install_command("pyganak") in result.to_dict()["note"]


def test_solver_is_found_only_in_a_complete_environment(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("meshlab.availability.exact.solver_venv.SOLVER_VENV", tmp_path)
    python = tmp_path / "bin/python"
    python.parent.mkdir()
    python.touch()
    assert find_solver_python("solver") is None
    (tmp_path / "lib/python3.13/site-packages/solver-1.dist-info").mkdir(parents=True)
    assert find_solver_python("solver") == str(python)
    python.unlink()
    assert find_solver_python("solver") is None


def test_failed_counter_returns_bounds_and_reason(tree: FaultTree, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: object) -> float:
        raise counting.CounterFailed("the model counter ended without an answer: killed")

    monkeypatch.setattr(solve, "is_counter_installed", lambda: True)
    monkeypatch.setattr(solve, "solve_by_counting", fail)
    result = solve.solve(tree, timeout=WAIT_TIMEOUT_S, max_nodes=10)
    assert (result.status, result.note) == ("bounds", "the model counter ended without an answer: killed")
