"""Breaks an embedded cluster again and again, watches it, and keeps each incident with its true cause.

python scripts/real_faults.py incidents            # every fault once, and quiet watches between them
python scripts/real_faults.py incidents --list     # says which, and does nothing
meshlab incident recheck incidents                 # judges them

Who is hit is drawn from the seed. After each fault the cluster is healed, and brought back to its spec.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

from meshlab.emulate import lifecycle
from meshlab.emulate.control import Control
from meshlab.incident.cases import NOTHING, Truth, keep
from meshlab.incident.watch import watch
from meshlab.live.omni.reach import management_call
from meshlab.live.target import Target
from meshlab.model import MeshlabError, Topology
from meshlab.model.spec import data_file, load
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.cluster.records import Outcome
from meshlab.provision.run.drive import drive

CALM_S, WATCHED_S = 10.0, 55.0
WHOLE_WITHIN_S = 600.0


class Blow(NamedTuple):
    """What the embedded cluster is asked to do to itself, and what that is in the vocabulary."""

    truth: Truth
    asked: dict[str, Any]


def blows(topology: Topology, chance: Random) -> Iterator[Sequence[Blow]]:
    """Gives the faults of each incident: one, none, or two."""

    def master() -> str:
        return chance.choice(topology.control_plane).name

    def lost(name: str, kind: str = "machine-lost") -> Blow:
        return Blow(Truth(kind, (name,)), {"fault": "fail", "component": name})

    def process(kind: str, fault: str, component: str, machine: str) -> Blow:
        return Blow(Truth(kind, (machine,)), {"fault": fault, "component": component, "machine": machine})

    def cut(kind: str, a: str, b: str) -> Blow:
        return Blow(Truth(kind, (a, b)), {"fault": "partition", "a": a, "b": b})

    chain = chance.choice([one for one in topology.workloads if one.role != "vault"])
    cloud, racks = (site.name for site in topology.sites if topology.machines_in(site.name))
    rebooted, worker = master(), chance.choice(topology.workers).name
    yield []
    yield [lost(master())]
    yield [process("ended", "fail", "etcd", master())]
    yield [lost(worker)]
    yield [process("ended", "restart", "vault", master())]
    yield [Blow(Truth("nospace", ("etcd",)), {"fault": "fill", "component": "etcd"})]
    yield [process("kubelet-away", "fail", "kubelet", chance.choice(topology.machines).name)]
    yield []
    yield [cut("cut-apart", cloud, racks)]
    yield [
        Blow(Truth("process-lost", (chain.name,)), process("", "fail", chain.name, chain.machines[0]).asked)
    ]
    yield [Blow(Truth("machine-restarted", (rebooted,)), {"fault": "restart", "component": rebooted})]
    yield [lost(racks, "place-lost")]
    yield [lost(master()), lost(chance.choice(topology.workers).name)]


def whole(topology: Topology, target: Target) -> None:
    """Applies the spec until nothing is left to do: who has just come back may not answer yet."""
    deadline = time.monotonic() + WHOLE_WITHIN_S
    while time.monotonic() < deadline:
        try:
            plan = plan_bringup(topology, target)
            if drive(plan, topology, target, lambda words: words, lambda _: None).outcome is Outcome.DONE:
                return
        except MeshlabError as error:
            print(f"not yet: {error}", file=sys.stderr)
        time.sleep(2.0)
    raise SystemExit("the cluster does not become whole again")


def record(topology: Topology, target: Target, faults: Sequence[Blow], folder: Path) -> None:
    control, to_come = Control.of(target.directory), list(faults)

    def strike(now: float, *_: object) -> None:
        while to_come and now >= CALM_S:
            control.call("/fault", to_come.pop(0).asked)

    watch(topology, target, folder, seconds=WATCHED_S, omni=management_call(target), progress=strike)
    control.call("/fault", {"fault": "heal"})
    judged, _ = keep(folder, [one.truth for one in faults] or [Truth(NOTHING)])
    print(
        f"{folder.name}: rank {judged.rank}; first: {judged.first} ({judged.first_probability:.2f})",
        flush=True,
    )


def main() -> None:
    asked = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    asked.add_argument("folder", type=Path, help="gets a folder for each incident; those that are there stay")
    asked.add_argument("--seed", type=int, default=1)
    asked.add_argument("--list", action="store_true", help="only say which incidents there would be")
    options, spec = asked.parse_args(), data_file("reference.yaml")
    topology = load(spec)
    named = {
        f"{options.seed}-{number:02}-{'-and-'.join(one.truth.kind for one in faults) or 'quiet'}": faults
        for number, faults in enumerate(blows(topology, Random(options.seed)))
    }
    if options.list:
        print("\n".join(named))
        return
    with tempfile.TemporaryDirectory(prefix="meshlab-") as scratch:
        state = Path(scratch) / "state"
        try:
            target = lifecycle.up(spec, state=state)
            for name, faults in named.items():
                if not (options.folder / name / "case.json").exists():
                    whole(topology, target)
                    record(topology, target, faults, options.folder / name)
        finally:
            lifecycle.down(state)


if __name__ == "__main__":
    main()
