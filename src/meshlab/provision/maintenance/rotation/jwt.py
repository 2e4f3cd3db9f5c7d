"""Plan rotating the JWT secret that Ethereum's clients use for the Engine API."""

from __future__ import annotations

from functools import partial

from meshlab.live.target import Target
from meshlab.model import State, Topology
from meshlab.provision.observed_state import Situation, insisted
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.planner import planned
from meshlab.provision.systems.chains.engine import mark, uid_of
from meshlab.provision.systems.chains.pods import names
from meshlab.provision.systems.chains.steps import SERVES, secret_steps
from meshlab.provision.systems.kubernetes.secrets import JWT

BOX = Takes(0.1, 0.3, 0.1)
END = Takes(30.0, 0.8, 1.0)


def plan_jwt(topology: Topology, target: Target) -> Plan:
    """Plan a new secret and a rolling restart of the Ethereum nodes, or return the unfinished plan for this.

    Raises
    ------
    CannotPlan
        meshlab manages no JWT secret for this cluster.
    """
    return planned(
        topology, target, f"Rotate the Ethereum JWT secret of {topology.name}", _write, same=renews_jwt
    )


def renews_jwt(plan: Plan) -> bool:
    return any(step.operation == "chains.new-jwt" for step in plan)


def _write(draft: Draft, situation: Situation) -> None:
    store = situation.context.strongbox
    nodes = [
        (chain, *node)
        for chain in draft.chains()
        if chain.role == "ethereum"
        for node in names(chain).items()
    ]
    if not nodes or JWT not in store:
        raise CannotPlan(f"{draft.topology.name} has no Ethereum node with a JWT secret managed by meshlab")
    last = draft.add(
        "strongbox/jwt",
        "chains.new-jwt",
        "Generate a new Engine API JWT secret",
        "Anyone with the old secret can control which chain the execution client follows.",
        BOX,
        settings={"former": mark(store)},
        natural_key="secret store",
    )
    (last,) = secret_steps(draft, "ethereum", "ethereum", last)
    for chain, name, machine in nodes:
        pod = f"{name}-0"
        last = draft.add(
            f"chains/end-{name}",
            "chains.end-pod",
            f"Restart {pod}",
            "The execution and consensus clients restart together to load the new secret.",
            END,
            last,
            settings={"pod": pod, "uid": insisted(partial(uid_of, situation.context, pod)) or "none"},
            effects=(Effect(chain.role, during=State.DOWN),),
        )
        reason = "The Ethereum node keeps its data and catches up on missed blocks."
        settings = {"pods": {pod: machine}}
        title = f"Wait for {name} to serve RPC again"
        last = draft.add(
            f"chains/{name}", "chains.serves", title, reason, SERVES[chain.role], last, settings=settings
        )
