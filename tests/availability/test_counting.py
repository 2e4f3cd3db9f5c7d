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
from small_circuits import by_listing, circuits

from meshlab.availability.diagrams.bdd import Stopped, TooManyNodes
from meshlab.availability.diagrams.compiled import Limits, Split, compiled
from meshlab.availability.exact import counting, solve
from meshlab.availability.exact.counting import Formula, counted, formula
from meshlab.availability.exact.evaluate import probabilities
from meshlab.availability.trees.circuit import Circuit, CircuitBuilder
from meshlab.availability.trees.fault_tree import FaultTree
from meshlab.availability.trees.open_psa.read import read_open_psa
from meshlab.model.errors import MeshlabError
from support import needs
from support.clock import PATIENCE_S

ANY = st.one_of(circuits(), circuits(coherent=False))


def ring(pairs: int) -> Circuit:
    """Return an OR of adjacent event pairs. It is easy to solve, but needs more than ten BDD nodes."""
    builder = CircuitBuilder([f"e{i}" for i in range(pairs)])
    events = [builder.event(f"e{i}") for i in range(pairs)]
    return builder.circuit(builder.any_of([builder.all_of([a, b]) for a, b in pairwise(events)]))


def tangle(events: int, sets: int) -> Circuit:
    """Return an OR of random triples. Its treewidth is so high that the counter takes minutes."""
    rng = np.random.default_rng(3)
    builder = CircuitBuilder([f"e{i}" for i in range(events)])
    literal = [builder.event(f"e{i}") for i in range(events)]
    chosen = [rng.choice(events, 3, replace=False) for _ in range(sets)]
    return builder.circuit(
        builder.any_of([builder.all_of([literal[i] for i in triple]) for triple in chosen])
    )


def satisfied(made: Formula, events: int, world: tuple[bool, ...]) -> bool:
    """Evaluate the CNF by unit propagation, which must determine every gate variable."""
    value = {i + 1: is_true for i, is_true in enumerate(world)}
    changed = True
    while changed:
        changed = False
        for clause in made.clauses:
            unassigned = [literal for literal in clause if abs(literal) not in value]
            if any(value.get(abs(literal)) == (literal > 0) for literal in clause):
                continue
            if not unassigned:
                return False
            if len(unassigned) == 1:
                value[abs(unassigned[0])] = unassigned[0] > 0
                changed = True
    assert len(value) == made.variables
    return True


@settings(max_examples=60, deadline=None, derandomize=True)
@given(ANY)
def test_a_formula_holds_in_the_worlds_in_which_its_circuit_does(circuit: Circuit) -> None:
    split = Split(circuit)
    for root in split.roots:
        module = split.core(root)
        cnf = formula(module)
        for assignment in product((False, True), repeat=len(module.events)):
            failed = [name for name, lost in zip(module.events, assignment, strict=True) if lost]
            assert satisfied(cnf, len(module.events), assignment) == module.holds(failed)


@pytest.mark.parametrize("k", range(1, 6))
def test_at_least_k_of_five_holds_where_k_do(k: int) -> None:
    cnf = Formula(5)
    cnf.clauses.append([cnf.at_least(k, [1, 2, 3, 4, 5])])
    for assignment in product((False, True), repeat=5):
        assert satisfied(cnf, 5, assignment) == (sum(assignment) >= k)


@pytest.fixture
def only_counter(monkeypatch: pytest.MonkeyPatch) -> None:
    needs.package("pyganak", "pyganak")

    def raise_too_many_nodes(*_: object) -> None:
        raise TooManyNodes("as if")

    monkeypatch.setattr(counting, "module_diagram", raise_too_many_nodes)


@settings(max_examples=8, deadline=None, derandomize=True)
@given(ANY, st.lists(st.floats(0.0, 1.0), min_size=5, max_size=5))
def _counts(circuit: Circuit, values: list[float]) -> None:
    down = dict(zip(circuit.events, values, strict=False))
    assert counted(circuit, down, Limits()) == pytest.approx(by_listing(circuit, down), abs=1e-12)


@pytest.mark.usefixtures("only_counter")
def test_the_counter_gives_what_listing_every_world_gives() -> None:
    _counts()


@pytest.mark.parametrize("name", ["das9201", "das9206", "edf9205", "isp9602", "isp9607"])
def test_the_counter_gives_what_the_diagrams_of_published_models_give(
    name: str, aralia: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    needs.package("pyganak", "pyganak")
    monkeypatch.setattr(counting, "_EASY_NODES", 40)
    counted_sizes: list[int] = []
    run_counter = counting._counted

    def record_call(core: Circuit, q: list[float], limits: Limits) -> float:
        counted_sizes.append(len(core.events))
        return run_counter(core, q, limits)

    monkeypatch.setattr(counting, "_counted", record_call)
    tree = read_open_psa(aralia / f"{name}.xml")
    down = tree.events
    circuit = tree.circuit()
    exact = probabilities(compiled(circuit), np.array([[down[event]] for event in circuit.events]))[0]
    assert counted(circuit, down, Limits()) == pytest.approx(float(exact), rel=1e-12)
    assert max(counted_sizes, default=0) > 24, "nothing was left for the counter"


@pytest.mark.usefixtures("only_counter")
def test_the_counter_gives_rare_events_to_all_digits() -> None:
    circuit = ring(30)
    down = dict.fromkeys(circuit.events, 1e-7)
    exact = float(probabilities(compiled(circuit), np.full((30, 1), 1e-7))[0])
    assert counted(circuit, down, Limits()) == pytest.approx(exact, rel=1e-13)


@pytest.mark.usefixtures("only_counter")
def test_a_formula_that_fits_into_no_pipe_reaches_the_counter_whole(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The fake counter starts slowly and prints the number of weights that it received."""
    (tmp_path / "tells_how_many.py").write_text(
        "import json, sys, time; time.sleep(0.5); print(len(json.load(sys.stdin)['q']))"
    )
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.setattr(counting, "WORKER", "tells_how_many")
    assert counted(ring(5_000), {}, Limits()) == 5_000


@pytest.mark.long
@pytest.mark.usefixtures("only_counter")
@pytest.mark.nightly
def test_a_wide_gate_does_not_make_a_narrow_formula_wide() -> None:
    """The expected value comes from the recurrence for "no two neighbours out of 120 are both down"."""
    q = 1e-3
    up = 1.0
    down = 0.0
    for _ in range(120):
        up, down = (up + down) * (1 - q), up * q
    circuit = ring(120)
    assert max(len(clause) for clause in formula(circuit).clauses) <= 21
    result = counted(
        circuit, dict.fromkeys(circuit.events, q), Limits(deadline=time.monotonic() + PATIENCE_S)
    )
    assert result == pytest.approx(1 - (up + down), rel=1e-9)


@pytest.mark.usefixtures("only_counter")
def test_a_counter_that_takes_too_long_is_ended_with_its_process() -> None:
    circuit = tangle(120, 260)
    with pytest.raises(Stopped):
        counted(circuit, dict.fromkeys(circuit.events, 0.3), Limits(deadline=time.monotonic() + 1.5))
    assert not [
        child for child in psutil.Process().children() if "counter_process" in " ".join(child.cmdline())
    ]


@pytest.mark.usefixtures("only_counter")
def test_a_counter_that_fails_says_why(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(counting, "WORKER", "meshlab.availability.no_such_process")
    with pytest.raises(counting.CounterFailed, match="no_such_process"):
        counted(ring(6), {}, Limits())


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
def test_what_no_diagram_holds_is_counted_and_must_lie_within_the_bounds(
    tree: FaultTree, monkeypatch: pytest.MonkeyPatch
) -> None:
    needs.package("pyganak", "pyganak")
    monkeypatch.setattr(counting, "_EASY_NODES", 10)
    exact = solve.solve(tree)
    result = solve.solve(tree, timeout=PATIENCE_S, most_nodes=10)
    assert (exact.status, result.status) == ("exact", "exact, probability only")
    assert result.probability == pytest.approx(exact.probability, rel=1e-12)
    assert result.to_dict()["importance"] == []
    monkeypatch.setattr(solve, "counted", lambda *_: 2.0)
    with pytest.raises(MeshlabError, match="outside the proven bounds"):
        solve.solve(tree, timeout=PATIENCE_S, most_nodes=10)


def test_without_a_counter_bounds_are_given_and_how_to_get_one(
    tree: FaultTree, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(solve, "installed", lambda: False)
    result = solve.solve(tree, timeout=PATIENCE_S, most_nodes=10)
    assert result.status == "bounds"
    assert "meshlab[counting]" in result.to_dict()["note"]


def test_a_counter_without_an_answer_leaves_the_bounds_and_says_so(
    tree: FaultTree, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: object) -> float:
        raise counting.CounterFailed("the model counter ended without an answer: killed")

    monkeypatch.setattr(solve, "installed", lambda: True)
    monkeypatch.setattr(solve, "counted", fail)
    result = solve.solve(tree, timeout=PATIENCE_S, most_nodes=10)
    assert (result.status, result.note) == ("bounds", "the model counter ended without an answer: killed")
