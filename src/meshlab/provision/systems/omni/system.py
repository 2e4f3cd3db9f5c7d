"""Register the Omni operations and plan steps."""

from meshlab.provision.systems.interface import System
from meshlab.provision.systems.omni import (
    ca_rotation,
    checks,
    clusters,
    credentials,
    inspection,
    joining,
    machine_removal,
    reconfiguring,
    upgrading,
)
from meshlab.provision.systems.omni.steps import add_omni_cleanup, add_omni_removal, add_omni_steps

SYSTEM = System(
    "omni",
    operations=(
        checks.CheckOmniAccount,
        joining.JoinToken,
        joining.RevokeJoinToken,
        joining.MachineJoined,
        inspection.InspectMachine,
        clusters.SyncOmniCluster,
        clusters.OmniClusterReady,
        credentials.FetchOmniTalosconfig,
        credentials.IssueOmniKubeconfig,
        machine_removal.OmniClusterMember,
        machine_removal.StaleOmniMachines,
        reconfiguring.ReconfigureMachine,
        upgrading.SetOmniVersion,
        upgrading.WaitForOmniUpgrade,
        ca_rotation.RequestCaRotation,
        ca_rotation.WaitForCaRotation,
    ),
    bring_up=add_omni_steps,
    removal=add_omni_removal,
    after_removal=add_omni_cleanup,
)
