"""Plan rotating the JWT secret that Ethereum's clients use for the Engine API."""

from __future__ import annotations

from functools import partial

from meshlab.live.target import Target
from meshlab.model import State, Topology
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.planner import build_plan
from meshlab.provision.systems.chains.jwt_rotation import fingerprint_jwt, get_pod_uid
from meshlab.provision.systems.chains.pods import get_machines_by_stateful_set
from meshlab.provision.systems.chains.steps import STARTUP_DURATIONS, add_chain_secret_steps
from meshlab.provision.systems.kubernetes.secrets import JWT, JWT_ROTATION_STEP
from meshlab.provision.systems.retries import call_with_retries

SECRET_STORE_DURATION = StepDuration(0.1, 0.3, 0.1)
POD_RESTART_DURATION = StepDuration(30.0, 0.8, 1.0)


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
    return any(step.operation == "chains.new-jwt" for step in plan)


def _add_steps(builder: PlanBuilder, observed: ObservedState) -> None:
    store = observed.context.secret_store
    nodes = [
        (chain, *node)
        for chain in builder.list_chain_workloads()
        if chain.role == "ethereum"
        for node in get_machines_by_stateful_set(chain).items()
    ]
    if not nodes or JWT not in store:
        raise CannotPlan(f"{builder.topology.name} has no Ethereum node with a JWT secret managed by meshlab")
    last_step = builder.add(
        JWT_ROTATION_STEP,
        "chains.new-jwt",
        "Generate a new Engine API JWT secret",
        "Anyone with the old secret can control which chain the execution client follows.",
        SECRET_STORE_DURATION,
        settings={"former": fingerprint_jwt(store)},
        natural_key="secret store",
    )
    (last_step,) = add_chain_secret_steps(builder, "ethereum", "ethereum", last_step)
    for chain, name, machine in nodes:
        pod = f"{name}-0"
        last_step = builder.add(
            f"chains/end-{name}",
            "chains.end-pod",
            f"Restart {pod}",
            "The execution and consensus clients restart together to load the new secret.",
            POD_RESTART_DURATION,
            last_step,
            settings={
                "pod": pod,
                "uid": call_with_retries(partial(get_pod_uid, observed.context, pod)) or "none",
            },
            effects=(Effect(chain.role, during=State.DOWN),),
        )
        reason = "The Ethereum node keeps its data and catches up on missed blocks."
        settings = {"pods": {pod: machine}}
        title = f"Wait for {name} to serve RPC again"
        last_step = builder.add(
            f"chains/{name}",
            "chains.serves",
            title,
            reason,
            STARTUP_DURATIONS[chain.role],
            last_step,
            settings=settings,
        )
