"""Register the operations, plan steps and verification checks of the blockchain ("chain") nodes."""

from typing import Any

from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.systems.chains import disruptions, jwt_rotation, logins, operations, verification
from meshlab.provision.systems.chains.deployed import list_planned_replicas
from meshlab.provision.systems.chains.steps import add_chain_steps
from meshlab.provision.systems.interface import System


def _list_chain_nodes(builder: PlanBuilder) -> Any:
    """Return the role, pod and machine of every chain node."""
    return [
        {"role": chain.role, "pod": replica.pod, "machine": replica.machine}
        | ({"storage_class": chain.storage_class} if chain.storage_class else {})
        for chain in builder.list_chain_workloads()
        for replica in list_planned_replicas(builder, chain)
    ]


SYSTEM = System(
    "chains",
    operations=(
        operations.WaitForChainRpc,
        operations.WaitForChainHead,
        disruptions.ApplyReplica,
        disruptions.LabelReplica,
        disruptions.ScaleReplica,
        disruptions.EraseVolumes,
        disruptions.ConfirmReplicas,
        jwt_rotation.RotateJwt,
        jwt_rotation.RestartChainPod,
        logins.LoginsPresent,
    ),
    bring_up=add_chain_steps,
    checks=verification.CHECKS,
    build_expectations=_list_chain_nodes,
    check_permissions=verification.get_check_permissions,
)
