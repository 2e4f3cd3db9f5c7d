"""Exact fault tree probabilities by weighted model counting with Ganak, for trees whose binary decision
diagrams (BDDs) are too large.

A BDD uses one variable order on every path. A model counter chooses variables per path, guided by a tree
decomposition, and solves each independent subproblem once. It yields only the top-event probability, without
cut sets or importance measures.

References
----------
Sharma, Roy, Soos and Meel, GANAK: a scalable probabilistic exact model counter, IJCAI 2019.
Tseitin, On the complexity of derivation in propositional calculus, 1968.
"""

from __future__ import annotations

import json
import subprocess
import tempfile
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import numpy as np

from meshlab.availability.diagrams.bdd import TooManyNodes
from meshlab.availability.diagrams.compiler import ModuleDecomposition, SolverLimits, compile_module
from meshlab.availability.exact.evaluate import evaluate_diagram
from meshlab.availability.exact.solver_venv import find_solver_python, format_install_command
from meshlab.availability.trees.circuit import Circuit
from meshlab.model.errors import MeshlabError

_MAX_BDD_NODES = 500_000
_POLL_INTERVAL_S = 0.1
_MAX_CLAUSE_ARGS = 20
"""Wider gates are split. A chain of 500 pairs takes Ganak 16 s with this limit and over a minute without."""
WORKER = str(Path(__file__).with_name("counter_process.py"))
"""It is run as a script, because the solver's Python may not have meshlab."""
INSTALL_HINT = (
    "a slower solver may find the exact probability; install it with Python 3.11 to 3.13: "
    + format_install_command("pyganak")
)


class CounterFailed(MeshlabError):
    """The model counter exited without a result."""

    exit_code = 1


def is_counter_installed() -> bool:
    return find_solver_python("pyganak") is not None


def solve_by_counting(circuit: Circuit, p_down: Mapping[str, float], limits: SolverLimits) -> float:
    """Return the top-event probability, using BDDs for small modules and model counting for the rest.

    Raises
    ------
    SolverStopped
        The deadline passed. The counter process has been killed.
    CounterFailed
        The counter exited without a result, for example because it ran out of memory.
    """
    decomposition = ModuleDecomposition(circuit)
    if decomposition.constant is not None:
        return float(decomposition.constant)
    bdd_limits = SolverLimits(min(_MAX_BDD_NODES, limits.max_nodes), limits.deadline, limits.stop)
    p_module: dict[int, float] = {}
    for root in decomposition.roots:
        module = decomposition.extract_module(root)
        # A module (an independent subtree) names its events by node number. Node n is event n - 2.
        leaves = [int(name) for name in module.events]
        probabilities = [
            p_module[n] if n in p_module else p_down.get(circuit.events[n - 2], 0.0) for n in leaves
        ]
        try:
            diagram, order = compile_module(module, bdd_limits)
            p_module[root] = evaluate_diagram(
                diagram, np.array([[probabilities[node - 2]] for node in order])
            )
        except TooManyNodes:
            p_module[root] = _run_counter(module, probabilities, limits)
    p_top = p_module[decomposition.roots[-1]]
    return 1.0 - p_top if decomposition.negated else p_top


@dataclass
class CnfFormula:
    """The Tseitin encoding of a circuit. Variables 1 to n are events, and the rest are gates.

    An assignment of the events extends to exactly one model if the top event occurs, and to none otherwise.
    """

    variables: int
    clauses: list[list[int]] = field(default_factory=list)

    def add_and(self, literals: Sequence[int]) -> int:
        """Return a literal for the conjunction of `literals`.

        Wide conjunctions are split, because all variables of a clause share a bag of the tree decomposition.
        """
        while len(literals) > _MAX_CLAUSE_ARGS:
            literals = [self.add_and(literals[:_MAX_CLAUSE_ARGS]), *literals[_MAX_CLAUSE_ARGS:]]
        if len(literals) == 1:
            return literals[0]
        self.variables += 1
        output = self.variables
        self.clauses += [[-output, literal] for literal in literals]
        self.clauses.append([output, *(-literal for literal in literals)])
        return output

    def add_or(self, literals: Sequence[int]) -> int:
        return -self.add_and([-literal for literal in literals])

    def add_at_least(self, k: int, literals: Sequence[int]) -> int:
        # reached[j] is the literal for "at least j are true so far", or None while that is impossible.
        reached: list[int | None] = [None] * (k + 1)
        for i, literal in enumerate(literals):
            for j in range(min(k, i + 1), 0, -1):
                one_fewer = reached[j - 1]
                current = reached[j]
                if j == 1:
                    step = literal
                elif one_fewer is not None:
                    step = self.add_and([literal, one_fewer])
                else:
                    continue
                reached[j] = step if current is None else self.add_or([current, step])
        output = reached[k]
        assert output is not None, (
            "in an at-least-k fault tree gate, k must not exceed the number of arguments"
        )
        return output


def encode_cnf(module: Circuit) -> CnfFormula:
    """Encode a circuit that contains no constants."""
    cnf = CnfFormula(len(module.events))
    literal = {node: node - 1 for node in range(2, module.first_gate)}

    def map_literal(arg: int) -> int:
        return literal[arg] if arg > 0 else -literal[-arg]

    for i, gate in enumerate(module.gates):
        args = [map_literal(arg) for arg in gate.args]
        match gate.op:
            case "and":
                output = cnf.add_and(args)
            case "xor":
                a, b = args
                output = cnf.add_or([cnf.add_and([a, -b]), cnf.add_and([-a, b])])
            case "atleast":
                output = cnf.add_at_least(gate.k, args)
        literal[module.first_gate + i] = output
    cnf.clauses.append([map_literal(module.top)])
    return cnf


def _run_counter(module: Circuit, probabilities: list[float], limits: SolverLimits) -> float:
    python = find_solver_python("pyganak")
    if python is None:
        raise CounterFailed(INSTALL_HINT)
    cnf = encode_cnf(module)
    start = time.monotonic()
    command = [python, "-P", WORKER]
    # Use a file: input that does not fit into a pipe before `communicate` times out would be lost.
    with tempfile.TemporaryFile("w+") as request_file:
        json.dump({"variables": cnf.variables, "clauses": cnf.clauses, "q": probabilities}, request_file)
        request_file.seek(0)
        with subprocess.Popen(
            command, stdin=request_file, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
        ) as process:
            try:
                while True:
                    limits.check()
                    try:
                        stdout, stderr = process.communicate(timeout=_POLL_INTERVAL_S)
                        break
                    except subprocess.TimeoutExpired:
                        if limits.progress:
                            limits.progress(f"exact solver running for {time.monotonic() - start:.0f} s", 0)
            finally:
                process.kill()
    if process.returncode != 0:
        reason = stderr.strip().splitlines()[-1:] or [f"exit code {process.returncode}"]
        raise CounterFailed(f"the exact solver (model counter) exited without a result: {reason[0]}")
    return float(stdout.strip().splitlines()[-1])
