"""The steps from which rollouts, removals and resyncs are made: wait for a replica, stop it, and erase its data."""

import math
from collections.abc import Iterable, Sequence
from dataclasses import replace

from meshlab.model import State, Topology, Workload
from meshlab.model.chains.recovery import SyncTime, estimate_recovery
from meshlab.model.chains.replicas import NAMESPACE, ChainReplica
from meshlab.model.hardware.volume_layout import DATA_VOLUME
from meshlab.model.platform.chain_names import get_pod_name
from meshlab.model.platform.chain_service import ChainService
from meshlab.model.profiles import CHAINS
from meshlab.provision.manifests import chains, probe
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.data_loss import CHAIN_DATA, DataLoss, get_last_copy_name
from meshlab.provision.plan.declaration import ReplicaGuard, ServiceOutage
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.step import Effect
from meshlab.provision.systems.chains.client_data import ClientData
from meshlab.provision.systems.chains.disruptions import EraseVolumes, Safeguards, ScaleReplica
from meshlab.provision.systems.chains.operations import WaitForChainHead
from meshlab.provision.systems.chains.running import DeployedReplica, DeployedVolume

FIRST_START_DURATIONS = {
    name: StepDuration(profile.first_start, 0.6, profile.emulated_start) for name, profile in CHAINS.items()
}
"""By role, the time until an empty replica answers RPC calls. Its first sync takes longer."""
STOP_DURATION = StepDuration(30.0, 0.8, 1.0)
ERASE_DURATION = StepDuration(60.0, 0.8, 1.0)
SETTLE_S = 30.0
"""The TTL of a headless Service's DNS records. Until then, a client may know only the replica that is stopped next."""
_NORMAL_P95 = 1.645
"""The 95th percentile of the standard normal distribution."""


def estimate_start(topology: Topology, workload: Workload) -> StepDuration:
    """Return how long a replica that has its data takes to answer RPC calls."""
    start_s = estimate_recovery(topology, workload).warm_restart.quantile(0.5)
    return StepDuration(start_s, 0.6, CHAINS[workload.role].emulated_start)


def estimate_restart(topology: Topology, workload: Workload) -> StepDuration:
    """Return how long a restart takes a replica out of its Service: its start, and the catch-up."""
    recovery, profile = estimate_recovery(topology, workload), CHAINS[workload.role]
    # A replica that cannot catch up has no such time, and a step needs one. `review` reports that replica.
    restart_s = min(recovery.compute_restart_s(), recovery.unattended.quantile(0.5))
    return StepDuration(restart_s, 0.6, profile.emulated_start + profile.block_interval)


def estimate_catch_up(topology: Topology, workload: Workload) -> StepDuration:
    """Return the part of a restart that follows `estimate_start`."""
    restart = estimate_restart(topology, workload)
    catch_up_s = restart.median - estimate_start(topology, workload).median
    return replace(restart, median=max(catch_up_s, CHAINS[workload.role].block_interval))


def estimate_sync(role: str, sync: SyncTime) -> StepDuration:
    """Return the duration of a sync from an empty disk, with the same median and 95th percentile."""
    profile, median_s = CHAINS[role], sync.quantile(0.5)
    sigma = math.log(sync.quantile(0.95) / median_s) / _NORMAL_P95 if median_s else 0.0
    return StepDuration(median_s, sigma, profile.emulated_start + profile.block_interval)


def add_head_wait(
    builder: PlanBuilder,
    replica: ChainReplica | DeployedReplica,
    duration: StepDuration,
    *prerequisites: str,
    settles: bool = False,
    rollback: str = "",
) -> str:
    """Add the wait until a replica follows the head. It `settles` if it was down and another goes down next."""
    wait = WaitForChainHead(
        pods={get_pod_name(replica.name): replica.machine},
        role=replica.role,
        machine=replica.machine,
        settle_s=SETTLE_S if settles and builder.target.real else 0.0,
        rollback=rollback,
    )
    return builder.add(
        f"chains/head-{replica.name}",
        wait,
        title=f"Wait for {replica.name} on {replica.machine} to follow the head",
        why="It must be Ready and import a new block. The wait lasts while it makes progress, and can be"
        " left and resumed.",
        duration=duration,
        needs=prerequisites,
        intent="check",
    )


def require_copy(guard: ReplicaGuard, workload: str, copies: Iterable[str]) -> ReplicaGuard:
    """Return a guard that also waits for one of the `copies`, unless the workload's last copy is given up."""
    return replace(guard, copies=tuple(copies), last_copy=get_last_copy_name(workload))


def predict_outage(service: ChainService, seconds: float, *, lasting: bool = False) -> ServiceOutage:
    """Return a step's predicted interruption of a Service; 0 seconds if enough replicas serve."""
    return ServiceOutage(
        workload=service.main.name,
        replicas=service.replica_count,
        required=service.needed,
        seconds=round(seconds, 1),
        lasting=lasting,
    )


def describe_shortage(service: ChainService, spares: int) -> str:
    """Say why a Service is down while only `spares` of its replicas serve."""
    if spares:
        return f"{service.main.name} needs {service.needed} replicas (`min-ready`) and keeps only {spares}"
    return f"{service.main.name} has no spare replica"


def list_outage_effects(outage: ServiceOutage | None) -> tuple[Effect, ...]:
    """Return the effects of a step with this predicted outage."""
    if outage is None or not outage.seconds:
        return ()
    return (Effect(outage.workload, State.DOWN, State.DOWN if outage.lasting else None),)


def add_stop_step(
    builder: PlanBuilder,
    replica: DeployedReplica,
    safeguards: Safeguards,
    *prerequisites: str,
    outage: ServiceOutage | None = None,
    caution: str = "",
) -> str:
    """Add the step that stops a replica."""
    stop = ScaleReplica(
        replica=replica.name,
        machine=replica.machine,
        safeguards=safeguards,
        outage=outage,
        count=0,
        grace_s=replica.grace_s,
    )
    return builder.add(
        f"chains/stop-{replica.name}",
        stop,
        title=f"Stop {replica.name} on {replica.machine}",
        why="Its data can be erased only once the client has shut down.",
        duration=STOP_DURATION,
        needs=prerequisites,
        effects=list_outage_effects(outage),
        caution=caution,
    )


def add_erase_step(
    builder: PlanBuilder,
    replica: DeployedReplica,
    volumes: Sequence[DeployedVolume],
    *prerequisites: str,
    safeguards: Safeguards,
    other_copies: Sequence[str],
    part: ClientData | None = None,
) -> str:
    """Add the step that empties volumes, and list them as losses. `other_copies` are machines with a synced copy.

    With a `part`, it erases only one client's data, and the approval names that client.
    """
    if part and part.erased.is_consensus:
        volumes = [volume for volume in volumes if volume.name == DATA_VOLUME]
    claims = [volume.claim_name for volume in volumes]
    names = [f"{NAMESPACE}/{claim}{f':{part.erased.program}' if part else ''}" for claim in claims]
    place = f"{', '.join(claims)} on {replica.machine}"
    if part:
        place = f"the data of {part.erased.program} in {place}, and keep that of {part.kept.program}"
    tests = part.find_tests if part else ()
    image = probe.get_image(builder.topology.versions)
    pod = chains.build_erase_pod(f"erase-{replica.name}-data", replica.machine, claims, image, tests)
    step = builder.add(
        f"chains/erase-{replica.name}",
        EraseVolumes(
            replica=replica.name,
            machine=replica.machine,
            safeguards=safeguards,
            erased_claims=tuple(names),
            pod=pod,
        ),
        title=f"Erase {place}",
        why="A short-lived pod deletes the files, because a Talos machine has no shell.",
        duration=ERASE_DURATION,
        needs=prerequisites,
    )
    builder.losses += [
        DataLoss(step, replica.machine, name, CHAIN_DATA, tuple(other_copies)) for name in names
    ]
    last_copy = safeguards.guard.last_copy if safeguards.guard else ""
    if last_copy and not other_copies:
        add_last_copy_loss(builder, step, replica, last_copy, part)
    return step


def add_last_copy_loss(
    builder: PlanBuilder, step: str, replica: DeployedReplica, name: str, part: ClientData | None = None
) -> None:
    """Make the approval name the data of a replica that has no copy."""
    if all(loss.name != name for loss in builder.losses):
        data = f"{part.erased.program}'s data of {replica.data.network_name}" if part else replica.data
        builder.losses.append(DataLoss(step, replica.machine, name, f"the last synced copy of {data}"))
