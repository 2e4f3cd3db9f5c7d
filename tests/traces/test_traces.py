"""Golden-file tests. Each trace has a short script, a ``----`` line and the expected simulation output.

``REWRITE_TRACES=1 pytest tests/traces`` regenerates them. Review the diff line by line before committing it.

Raft scripts use these directives:

- ``members N``, ``engine etcd|hashicorp``, ``seed S``, ``until T``, ``prevote off``
- ``kill M at T [back T]``, ``stop M at T [back T]`` (graceful), ``pause M from T to T``
- ``cut A B from T to T``, ``cut A>B from T to T`` (one-way)

Cluster scripts use ``scenario NAME``, ``seed S`` and ``replicate R``.
"""

from __future__ import annotations

import math
import os
from dataclasses import dataclass, field
from pathlib import Path

import numpy as np
import pytest

from meshlab.model.spec import data_file, reference
from meshlab.simulate.raft.timed.environment import RaftEnvironment
from meshlab.simulate.raft_groups.etcd import EtcdGroup
from meshlab.simulate.raft_groups.hashicorp import HashicorpGroup
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.file import load_scenario
from meshlab.simulate.tracks import Track

TRACES_DIR = Path(__file__).parent
FILES = sorted(TRACES_DIR.rglob("*.txt"))


@dataclass
class TraceScript:
    """The parsed directives of a trace."""

    engine: str = "etcd"
    members: int = 3
    seed: int = 1
    until: float = 60.0
    prevote: bool = True
    scenario: str = ""
    replicate: int = 0
    faults: list[list[str]] = field(default_factory=list)


def parse_script(text: str) -> TraceScript:
    script = TraceScript()
    for line in text.splitlines():
        words = line.split("#")[0].split()
        match words:
            case []:
                pass
            case ["engine", name]:
                script.engine = name
            case ["members", number]:
                script.members = int(number)
            case ["seed", number]:
                script.seed = int(number)
            case ["until", time]:
                script.until = float(time)
            case ["prevote", switch]:
                script.prevote = switch == "on"
            case ["scenario", name]:
                script.scenario = name
            case ["replicate", number]:
                script.replicate = int(number)
            case ["kill" | "stop" | "cut" | "pause", *_]:
                script.faults.append(words)
            case _:
                raise ValueError(f"not a directive: {line}")
    return script


def build_environment(script: TraceScript) -> RaftEnvironment:
    names = tuple(f"m{i}" for i in range(script.members))
    running = {m: Track(True) for m in names}
    frozen = {m: Track(False) for m in names}
    flows = {(a, b): Track(True) for a in names for b in names if a != b}
    leaving: dict[str, set[float]] = {}
    for fault in script.faults:
        match fault:
            case ["kill" | "stop" as action, member, "at", at, *back]:
                running[member].set(float(at), False, action)
                if action == "stop":
                    leaving.setdefault(member, set()).add(float(at))
                if back:
                    running[member].set(float(back[1]), True, "back")
            case ["cut", direction, "from", start, "to", end]:
                a, b = direction.split(">")
                flows[a, b].set(float(start), False, "cut")
                flows[a, b].set(float(end), True, "healed")
            case ["cut", a, b, "from", start, "to", end]:
                for pair in ((a, b), (b, a)):
                    flows[pair].set(float(start), False, "cut")
                    flows[pair].set(float(end), True, "healed")
            case ["pause", member, "from", start, "to", end]:
                frozen[member].set(float(start), True, "paused")
                frozen[member].set(float(end), False, "resumed")
            case _:
                raise ValueError(f"invalid fault: {' '.join(fault)}")
    return RaftEnvironment(
        names, running, frozen, flows, lambda a, b, t: 0.0005, lambda m: 0.001, leaving=leaving
    )


def run_script(script: TraceScript) -> str:
    return _run_cluster_script(script) if script.scenario else _run_raft_script(script)


def _run_raft_script(script: TraceScript) -> str:
    rng = np.random.default_rng(script.seed)
    environment = build_environment(script)
    engine: EtcdGroup | HashicorpGroup
    if script.engine == "etcd":
        engine = EtcdGroup(
            environment, heartbeat=0.1, election=1.0, rng=rng, leader="m0", prevote=script.prevote
        )
    else:
        engine = HashicorpGroup(
            environment, heartbeat=5.0, election=5.0, lease=2.5, rng=rng, leader="m0", prevote=script.prevote
        )
    leaderships, log = engine.run(script.until)
    lines = [f"{e.time:9.4f}  {e.kind:18}{e.text}" for e in log]
    lines.append("reigns")
    for leadership in sorted(leaderships, key=lambda r: r.elected):
        end = "the end" if math.isinf(leadership.end) else f"{leadership.end:.4f}"
        lines.append(f"  term {leadership.term}: {leadership.leader} elected {leadership.elected:.4f}, serving "
                     f"{leadership.serving:.4f}, until {end}")  # fmt: skip
    return "\n".join(lines) + "\n"


def _run_cluster_script(script: TraceScript) -> str:
    cluster = reference()
    scenario = load_scenario(data_file(f"scenarios/{script.scenario}.yaml"), cluster)
    timeline = simulate(cluster, scenario, replicates=script.replicate + 1, seed=script.seed).timelines[-1]
    lines = []
    for component in timeline.components:
        for interval in timeline.get_intervals(component):
            if len(timeline.get_intervals(component)) == 1:
                continue
            lines.append(
                f"{component:16}{interval.state:12}{interval.start:10.2f}{interval.end:10.2f}"
                f"  {interval.cause}".rstrip()
            )
    unchanged = [name for name in timeline.components if len(timeline.get_intervals(name)) == 1]
    lines.append(f"up throughout: {', '.join(unchanged)}")
    lines += [f"{e.time:10.2f}  {e.component:20}{e.kind:14}{e.text}" for e in timeline.events]
    return "\n".join(lines) + "\n"


@pytest.mark.parametrize("file", FILES, ids=[file.relative_to(TRACES_DIR).as_posix() for file in FILES])
def test_output_matches_trace(file: Path) -> None:
    header, _, expected = file.read_text(encoding="utf-8").partition("----\n")
    actual = run_script(parse_script(header))
    if os.environ.get("REWRITE_TRACES"):
        file.write_text(f"{header}----\n{actual}", encoding="utf-8")
        return
    assert actual == expected, f"{file.relative_to(TRACES_DIR)} differs; regenerate it with REWRITE_TRACES=1"


def test_trace_files_exist() -> None:
    assert len(FILES) >= 10
