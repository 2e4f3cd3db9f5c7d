"""Inject faults into an emulated cluster and record each incident with its true cause.

python scripts/real_faults.py incidents            # single faults, pairs and fault-free runs; about an hour
python scripts/real_faults.py incidents --list     # only list the incidents
meshlab incident recheck incidents                 # rank their causes

The seed determines the order, the targets and which faults heal during the recording. The cluster is repaired
and reused between incidents, so its logs also contain earlier faults.
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from random import Random
from typing import NamedTuple

from meshlab.emulate import lifecycle
from meshlab.incident.cases import CASE_FILE, NO_FAULT, KnownCause, parse_known_cause, save_unranked_case
from meshlab.incident.watch import watch
from meshlab.live.omni.accounts import create_omni_probe
from meshlab.live.target import Target
from meshlab.model import MeshlabError, Topology
from meshlab.model.spec import data_file, load
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.run.interactive import run_interactively
from meshlab.provision.state.records import Outcome

BASELINE_S = 6.0
RECORDING_S = 48.0
POLL_INTERVAL_S = 1.0
RESTORE_TIMEOUT_S = 90.0
FAULT_FREE_RUNS = 5
MAX_INCIDENTS_PER_CLUSTER = 15


class PlannedFault(NamedTuple):
    """A catalog fault and the ``meshlab emulate`` commands that inject it. With `heals`, it ends mid-recording."""

    truth: KnownCause
    commands: tuple[str, ...]
    heals: bool = False


def plan_fault(truth: str, *commands: str, heals: bool = False) -> PlannedFault:
    return PlannedFault(parse_known_cause(truth), commands, heals)


def plan_single_faults(topology: Topology, rng: Random) -> Iterator[PlannedFault]:
    """Yield each fault once, with random targets.

    In the templates, ``m`` is a control-plane node, ``w`` a worker and ``any`` either. ``joined`` is the last
    control-plane node. ``chain`` is a blockchain workload that runs on the machine ``on``, and ``quick`` is one
    other than Ethereum. ``geth`` is an Ethereum machine. ``cloud`` and ``racks`` are the two sites.
    """
    cloud, racks = (site.name for site in topology.sites if topology.machines_in(site.name))
    blockchains = [workload for workload in topology.workloads if workload.role != "vault"]
    control_plane_nodes = [machine.name for machine in topology.control_plane]
    workers = [machine.name for machine in topology.workers]
    for truth, *commands in (
        ("machine-lost={m}", "kill {m}"),
        ("machine-lost={w}", "kill {w}"),
        ("machine-restarted={any}", "restart {any}"),
        ("machine-hangs={any}", "pause {any}"),
        ("place-lost={racks}", "kill {racks}"),
        ("cut-apart={cloud}+{racks}", "partition {cloud} {racks}"),
        ("one-way-path={cloud}+{racks}", "partition {cloud} {racks} --direction forward"),
        ("slow-path={cloud}+{racks}", "delay {cloud} {racks} 120ms"),
        ("mesh-pair-down={m}+{w}", "partition {m} {w}"),
        ("mesh-down={any}", "partition {any} {cloud}", "partition {any} {racks}"),
        ("provider-away=omni", "kill omni"),
        ("disk-lost={w}", "pull-disk {w}"),
        ("ended={m}", "kill etcd --machine {m}"),
        ("ended={m}", "restart vault --machine {m}"),
        ("stalled={m}", "pause etcd --machine {m}"),
        ("api-away={m}", "kill kubernetes-api --machine {m}"),
        ("process-lost={chain}", "kill {chain} --machine {on}"),
        ("kubelet-away={any}", "kill kubelet --machine {any}"),
        ("nospace=etcd", "fill etcd"),
        ("sealed", "seal"),
        ("removed-alive={m}", "member remove {m}"),
        ("learner-stuck={m}", "member learner {m}"),
        ("corrupt={m}", "member spoil {m}"),
        ("lost-log={m}", "member forget {m}"),
        ("certificate={m}", "member expire {m}"),
        ("slow-disk={m}", "stall-disk {m}"),
        ("deleted={any}", "delete-node {any}"),
        ("chain-stands={quick}", "halt {quick}"),
        ("terminated-by-person={m}", "stop {m}"),
        ("members-differ=etcd", "member ghost {m}"),
        ("not-yet-valid", "member early {m}"),
        ("full-disk={m}", "fill-disk {m}"),
        ("mtu={cloud}+{racks}", "narrow {cloud} {racks}"),
        ("mtu={cloud}+{w}", "narrow {cloud} {w}"),
        ("members-ended=etcd", "kill etcd"),
        ("vaults-ended=vault", "kill vault"),
        ("api-away=kubernetes-api", "kill kubernetes-api"),
        ("diskless={m}", "member wipe {m}"),
        ("misjoined={m}", "member misjoin {m}"),
        ("second-cluster=etcd", "member bootstrap {joined}"),
        ("certificate-name", "member misname {m}"),
        ("certificate-authority", "member disown {m}"),
        ("no-place", "cordon {on}"),
        ("pod-security", "restrict {on}"),
        # Faults imitated by adding prepared data to the collected evidence.
        ("clock-skew={any}", "skew {any}"),
        ("audit-blocked={m}", "say audit-blocked {m}"),
        ("instance-impaired={m}", "say instance-impaired {m}", "pause {m}"),
        ("oom-kill={m}", "say oom-kill {m}", "restart vault --machine {m}"),
        ("killed-by-oom-controller={on}", "say killed-by-oom-controller {on}", "kill {chain} --machine {on}"),
        ("kernel-failed={m}", "say kernel-failed {m}", "kill {m}"),
        ("connections-full={w}", "say connections-full {w}", "delay {w} {cloud} 0ms --loss 30%"),
        ("clock-step={any}", "say clock-step {any}"),
        ("stale-connection={any}", "say stale-connection {any}", "kill kubelet --machine {any}"),
        ("dns={any}", "say dns {any}", "kill kubelet --machine {any}"),
        ("ports-used-up={any}", "say ports-used-up {any}", "kill kubelet --machine {any}"),
        ("webhook=kubernetes-api", "say webhook {any}"),
        ("overload=kubernetes-api", "say overload {any}"),
        ("terminated-by-asg={m}", "say terminated-by-asg {m}", "kill {m}"),
        ("unclean-shutdown=ethereum", "say unclean-shutdown {geth}", "restart ethereum --machine {geth}"),
        ("missed-fork=ethereum", "say missed-fork {geth}", "kill ethereum --machine {geth}"),
    ):
        blockchain = rng.choice(blockchains)
        placeholders = {
            "m": rng.choice(control_plane_nodes),
            "joined": control_plane_nodes[-1],
            "w": rng.choice(workers),
            "any": rng.choice(control_plane_nodes + workers),
            "chain": blockchain.name,
            "on": blockchain.machines[0],
            "quick": rng.choice([workload.name for workload in blockchains if workload.role != "ethereum"]),
            "geth": next(workload.machines[0] for workload in blockchains if workload.role == "ethereum"),
            "cloud": cloud,
            "racks": racks,
        }
        resolved_commands = [command.format(**placeholders) for command in commands]
        heals = resolved_commands[0].split()[0] in ("kill", "pause", "stall-disk", "fill", "delay")
        yield plan_fault(truth.format(**placeholders), *resolved_commands, heals=heals and rng.random() < 0.4)


def plan_fault_pairs(topology: Topology, rng: Random) -> Iterator[tuple[PlannedFault, PlannedFault]]:
    """Yield pairs of independent faults."""
    master, other_master = (machine.name for machine in rng.sample(topology.control_plane, 2))
    first_blockchain, second_blockchain = rng.sample(
        [workload for workload in topology.workloads if workload.role != "vault"], 2
    )
    worker = first_blockchain.machines[0]

    def plan_loss(name: str) -> PlannedFault:
        return plan_fault(f"machine-lost={name}", f"kill {name}")

    yield plan_loss(master), plan_loss(other_master)
    yield plan_loss(worker), plan_loss(other_master)
    yield (
        plan_fault(f"ended={master}", f"kill etcd --machine {master}"),
        plan_fault("provider-away=omni", "kill omni"),
    )
    yield (
        plan_fault(f"kubelet-away={worker}", f"kill kubelet --machine {worker}"),
        plan_fault(f"ended={other_master}", f"restart vault --machine {other_master}"),
    )
    yield (
        plan_fault(
            f"process-lost={second_blockchain.name}",
            f"kill {second_blockchain.name} --machine {second_blockchain.machines[0]}",
        ),
        plan_loss(master),
    )


def plan_incidents(topology: Topology, seed: int) -> dict[str, Sequence[PlannedFault]]:
    """Return each incident's faults, by incident name."""
    rng = Random(seed)
    fault_sets: list[Sequence[PlannedFault]] = [(fault,) for fault in plan_single_faults(topology, rng)]
    fault_sets += [*plan_fault_pairs(topology, rng), *[()] * FAULT_FREE_RUNS]
    rng.shuffle(fault_sets)
    return {
        f"{seed}-{number:02}-{'-and-'.join(fault.truth.kind for fault in faults) or 'quiet'}": faults
        for number, faults in enumerate(fault_sets)
    }


def restore_cluster(topology: Topology, target: Target) -> bool:
    """Apply the spec and return whether it succeeded. Retry, since restarted nodes may not respond yet."""
    deadline = time.monotonic() + RESTORE_TIMEOUT_S
    while time.monotonic() < deadline:
        try:
            plan = plan_bringup(topology, target)
            if (
                run_interactively(plan, topology, target, lambda words: words, lambda _: None).outcome
                is Outcome.DONE
            ):
                return True
        except MeshlabError as error:
            print(f"cluster not ready: {error}", file=sys.stderr)
        time.sleep(2.0)
    return False


def emulate(target: Target, command: str) -> None:
    argv = [sys.executable, "-m", "meshlab", "emulate", *command.split()]
    environment = os.environ | {"MESHLAB_STATE": str(target.directory.parent)}
    subprocess.run(argv, check=True, env=environment, stdout=subprocess.DEVNULL)


def record(topology: Topology, target: Target, faults: Sequence[PlannedFault], folder: Path) -> None:
    """Record the cluster while injecting faults. Label the incident only if every command succeeded."""
    rng = Random(folder.name)
    injected = threading.Event()

    def inject() -> None:
        for number, fault in enumerate(faults):
            time.sleep(rng.uniform(0.0, 10.0) if number else 0.0)
            for command in fault.commands:
                emulate(target, command)
        if any(fault.heals for fault in faults):
            time.sleep(rng.uniform(12.0, 22.0))
            emulate(target, "heal")
        injected.set()

    shutil.rmtree(folder, ignore_errors=True)  # An unlabelled recording of an interrupted run may be there.
    injector = threading.Thread(target=inject)
    watch(
        topology,
        target,
        folder,
        seconds=RECORDING_S,
        interval_s=POLL_INTERVAL_S,
        omni=create_omni_probe(target),
        baseline_s=BASELINE_S,
        progress=lambda now, *_: injector.start() if now >= BASELINE_S and injector.ident is None else None,
    )
    injector.join()
    emulate(target, "heal")
    for fault in faults:
        if fault.commands[0].startswith("stop "):
            emulate(target, f"heal {fault.truth.components[0]}")
    if injected.is_set():
        save_unranked_case(folder, [planned.truth for planned in faults] or [KnownCause(NO_FAULT)])
    print(f"{folder.name}: {'saved' if injected.is_set() else 'fault injection failed'}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "folder", type=Path, help="output folder; incidents already recorded there are skipped"
    )
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--part", default="1/1", metavar="K/N", help="run every Nth incident, starting at K")
    parser.add_argument("--only", nargs="+", metavar="FAULT", help="run only incidents with these faults")
    parser.add_argument("--list", action="store_true", help="list the incidents without running them")
    options = parser.parse_args()
    spec = data_file("reference.yaml")
    topology = load(spec)
    part_number, stride = map(int, options.part.split("/"))
    incidents = list(plan_incidents(topology, options.seed).items())[part_number - 1 :: stride]
    incidents = [
        incident
        for incident in incidents
        if not options.only or any(f.truth.kind in options.only for f in incident[1])
    ]
    if options.list:
        print("\n".join(name for name, _ in incidents))
        return
    pending = [
        (name, faults) for name, faults in incidents if not (options.folder / name / CASE_FILE).exists()
    ]
    while pending:
        with tempfile.TemporaryDirectory(prefix="meshlab-") as scratch:
            state = Path(scratch) / "embedded"
            initial_pending_count = len(pending)
            try:
                target = lifecycle.up(spec, state=state)
                while (
                    pending
                    and initial_pending_count - len(pending) < MAX_INCIDENTS_PER_CLUSTER
                    and restore_cluster(topology, target)
                ):
                    name, faults = pending.pop(0)
                    record(topology, target, faults, options.folder / name)
            finally:
                lifecycle.down(state)
            if len(pending) == initial_pending_count:
                raise SystemExit("the emulated cluster failed to start")


if __name__ == "__main__":
    main()
