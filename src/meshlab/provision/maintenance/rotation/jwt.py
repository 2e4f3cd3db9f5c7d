"""Plan rotating the JWT secret that Ethereum's clients use for the Engine API."""

from collections.abc import Sequence

from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.platform.chain_service import ChainService, build_service
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.declaration import ReplicaGuard
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.plan import Plan
from meshlab.provision.planner import build_plan
from meshlab.provision.systems.chains.deployed import require_deployed
from meshlab.provision.systems.chains.jwt_rotation import RestartChainPod, RotateJwt, fingerprint_jwt
from meshlab.provision.systems.chains.membership import find_service, plan_services
from meshlab.provision.systems.chains.operations import WaitForChainRpc
from meshlab.provision.systems.chains.replica_steps import (
    STOP_DURATION,
    add_head_wait,
    describe_shortage,
    estimate_catch_up,
    estimate_restart,
    estimate_start,
    list_outage_effects,
    predict_outage,
)
from meshlab.provision.systems.chains.running import DeployedChains, DeployedReplica
from meshlab.provision.systems.chains.steps import add_chain_secret_steps
from meshlab.provision.systems.kubernetes.secrets import JWT, JWT_ROTATION_STEP

SECRET_STORE_DURATION = StepDuration(0.1, 0.3, 0.1)


def plan_jwt_rotation(topology: Topology, target: Target) -> Plan:
    """Plan a new secret and a rolling restart of the Ethereum nodes, or return the unfinished plan for this.

    Raises
    ------
    CannotPlan
        meshlab manages no JWT secret for this cluster.
    """
    return build_plan(
        topology,
        target,
        f"Rotate the Ethereum JWT secret of {topology.name}",
        _add_steps,
        matches=is_jwt_rotation_plan,
    )


def is_jwt_rotation_plan(plan: Plan) -> bool:
    return any(step.runs(RotateJwt) for step in plan)


def _add_steps(builder: PlanBuilder, observed: ObservedState) -> None:
    store = observed.context.secret_store
    deployed = require_deployed(builder, observed.context)
    replicas = sorted(
        (item for item in deployed.replicas if item.role == "ethereum"), key=lambda item: item.is_ready
    )
    if not replicas or JWT not in store:
        raise CannotPlan(f"{builder.topology.name} has no Ethereum node with a JWT secret managed by meshlab")
    last_step = builder.add(
        JWT_ROTATION_STEP,
        RotateJwt(former_fingerprint=fingerprint_jwt(store)),
        title="Generate a new Engine API JWT secret",
        why="Anyone with the old secret can control which chain the execution client follows.",
        duration=SECRET_STORE_DURATION,
        natural_key="secret store",
    )
    (last_step,) = add_chain_secret_steps(builder, "ethereum", "ethereum", last_step)
    add_restarts(builder, deployed, replicas, last_step)


def add_restarts(
    builder: PlanBuilder, deployed: DeployedChains, replicas: Sequence[DeployedReplica], last_step: str
) -> None:
    """Restart replicas in turn. Each waits for its own spares, and for no replica of another Service."""
    services = plan_services(builder)
    for position, replica in enumerate(replicas):
        planned = find_service(services, replica)
        service = planned.service if planned else build_service([replica.to_workload()], replica.data)
        spares = [other.name for other in deployed.list_spares(replica)]
        last_step = _add_restart(builder, replica, service, spares, last_step)
        last_step = builder.add(
            f"chains/{replica.name}",
            WaitForChainRpc(pods={replica.pod_name: replica.machine}),
            title=f"Wait for {replica.name} to serve RPC again",
            why="The Ethereum node keeps its data and catches up on missed blocks.",
            duration=estimate_start(builder.topology, service.main),
            needs=[last_step],
        )
        if any(
            later.is_ready and replica in deployed.list_spares(later) for later in replicas[position + 1 :]
        ):
            duration = estimate_catch_up(builder.topology, service.main)
            last_step = add_head_wait(builder, replica, duration, last_step, settles=True)


def _add_restart(
    builder: PlanBuilder,
    replica: DeployedReplica,
    service: ChainService,
    spares: list[str],
    prerequisite: str,
) -> str:
    pod = replica.pod_name
    is_down = len(spares) < service.needed
    seconds = estimate_restart(builder.topology, service.main).for_target(builder.target).quantile(0.5)
    restart = RestartChainPod(
        pod=pod,
        uid=replica.pod["metadata"]["uid"] if replica.pod else "none",
        machine=replica.machine,
        outage=predict_outage(service, seconds if is_down else 0.0),
        replica=replica.name,
        guard=ReplicaGuard(spares=tuple(spares), needed=len(spares)),
    )
    return builder.add(
        f"chains/end-{replica.name}",
        restart,
        title=f"Restart {pod}",
        why="The execution and consensus clients restart together to load the new secret.",
        duration=STOP_DURATION,
        needs=[prerequisite],
        effects=list_outage_effects(restart.outage),
        caution=f"{describe_shortage(service, len(spares))}, so it is down while {pod} restarts"
        if is_down
        else "",
    )
