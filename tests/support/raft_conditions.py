"""Build Raft environments with constant delays and scripted faults."""

from __future__ import annotations

from meshlab.simulate.raft.timed.environment import RaftEnvironment
from meshlab.simulate.tracks import Track


def make_healthy_environment(members: int = 3, delay: float = 1e-4, fsync: float = 1e-3) -> RaftEnvironment:
    """Return a fault-free environment with members m0, m1 and so on."""
    names = tuple(f"m{i}" for i in range(members))
    return RaftEnvironment(
        members=names,
        running={m: Track(True) for m in names},
        frozen={m: Track(False) for m in names},
        flows={(a, b): Track(True) for a in names for b in names if a != b},
        delay=lambda a, b, time: delay,
        fsync=lambda member: fsync,
    )


def kill(environment: RaftEnvironment, member: str, at: float, restart_at: float | None = None) -> None:
    environment.running[member].set(at, False, f"{member} was killed")
    if restart_at is not None:
        environment.running[member].set(restart_at, True, f"{member} runs again")


def cut(
    environment: RaftEnvironment, a: str, b: str, at: float, heal: float | None = None, *, both: bool = True
) -> None:
    for pair in ((a, b), (b, a)) if both else ((a, b),):
        environment.flows[pair].set(at, False, "cut")
        if heal is not None:
            environment.flows[pair].set(heal, True, "healed")
