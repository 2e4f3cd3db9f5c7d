"""Refuse a network, a mode, a client or a folder that a replica's existing data cannot follow.

A replica is one blockchain node: `replica` is its form in the spec, and `deployed` the one that runs. If its clients
cannot start with the existing data, it needs a resync, which erases the data and syncs again. Where a node has two
clients, as on Ethereum, a resync can be limited to one of them.
"""

from collections.abc import Iterable

from meshlab.model.chains.replicas import ChainReplica
from meshlab.model.profiles.deployment import ChainClient
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.systems.chains.client_data import ClientData, find_blocker
from meshlab.provision.systems.chains.data_changes import LayoutChange, list_layout_changes
from meshlab.provision.systems.chains.deployed import get_deployed
from meshlab.provision.systems.chains.running import DeployedReplica

VOLUME_ORDER = (
    "A resync cannot change `extra-volumes`: add a volume in an apply of its own before the resyncs, and keep one in"
    " the spec until they are done"
)


def list_unusable_data(
    builder: PlanBuilder, replicas: Iterable[ChainReplica]
) -> list[tuple[ChainReplica, DeployedReplica]]:
    """Return the replicas that need a resync, each with what runs in its place."""
    mismatched = []
    for replica in replicas:
        deployed = get_deployed(builder).get(replica.name)
        if deployed and deployed.has_data and not _can_use_data(replica, deployed):
            mismatched.append((replica, deployed))
    return mismatched


def _can_use_data(replica: ChainReplica, deployed: DeployedReplica) -> bool:
    clients = replica.deployment
    if deployed.programs != clients.programs or not deployed.data.can_become(replica.data, clients.client):
        return False
    # An unready replica may have failed on its current settings, or be on a machine that cannot run a resync.
    # It gets the new settings, with consent to the loss.
    return not (deployed.is_ready and list_unusable_parts(replica, deployed))


def list_unusable_parts(replica: ChainReplica, deployed: DeployedReplica) -> list[LayoutChange]:
    """Return the changes of folders and formats with which a client cannot start."""
    return [change for change in list_layout_changes(deployed, replica) if change.needs_resync]


def _find_only_new_client(replica: ChainReplica, deployed: DeployedReplica) -> ChainClient | None:
    """Return the client that replaces another one or needs new data, if the remaining client's data can stay."""
    clients = replica.deployment.containers
    new = [client for client in clients if client.program not in deployed.programs]
    if deployed.data == replica.data:
        new += [change.client for change in list_unusable_parts(replica, deployed)]
    if not new or len(clients) == 1:
        return None
    client = new[0]
    return None if find_blocker(deployed, replica, client) else client


def format_resync_subject(replica: ChainReplica, deployed: DeployedReplica) -> str:
    """Return the value of ``--resync`` for unusable data. It names a new client, if the other's data can stay."""
    subject = f"{replica.workload.name}@{replica.machine}"
    new = _find_only_new_client(replica, deployed)
    return f"{subject}:{new.program}" if new else subject


def describe_resync(replica: ChainReplica, deployed: DeployedReplica) -> str:
    """Say whose data the resync of `format_resync_subject` erases, and whose it keeps."""
    subject = f"The resync of {replica.workload.name}"
    if new := _find_only_new_client(replica, deployed):
        data = ClientData.build(deployed, is_consensus=new.is_consensus)
        return f"{subject} erases the data of {data.erased.program}, and keeps that of {data.kept.program}"
    return f"{subject} erases all data of {' and '.join(deployed.programs)}"


def require_usable_data(builder: PlanBuilder, replicas: Iterable[ChainReplica]) -> None:
    """Raise `CannotPlan` if one of a workload's replicas needs a resync."""
    mismatched = list_unusable_data(builder, replicas)
    if not mismatched or builder.report_only:
        return
    first, deployed = mismatched[0]
    commands = ", then ".join(
        f"`meshlab apply SPEC --resync {format_resync_subject(*pair)}`" for pair in mismatched
    )
    advice = f"To erase that data instead, run {commands}, and then apply again"
    if not has_same_volumes(first, deployed):
        advice += f". {VOLUME_ORDER}"
    raise CannotPlan(
        f"{first.workload.name}: {_describe_mismatch(first, deployed)}. {advice}. {describe_resync(first, deployed)}"
    )


def has_same_volumes(replica: ChainReplica, deployed: DeployedReplica) -> bool:
    """Return whether the volumes are unchanged. Only then can a resync start the replica with the spec's settings."""
    return {item.name for item in replica.volumes} == {item.name for item in deployed.volumes}


def _describe_mismatch(replica: ChainReplica, deployed: DeployedReplica) -> str:
    """Say what the spec and the replica have, and which setting to restore."""
    clients = replica.deployment
    desired, existing = str(replica.data), f"the data of {deployed.data}"
    if not deployed.data.shares_network(replica.data):
        setting = "network"
    elif clients.programs != deployed.programs:
        setting = "client"
        desired = " and ".join(item for item in clients.programs if item not in deployed.programs)
        dropped = [item for item in deployed.programs if item not in clients.programs]
        existing = f"the data of {' and '.join(dropped)}"
    elif not deployed.data.can_become(replica.data, clients.client):
        setting = "mode, or the option that selects it,"
    else:
        setting = "setting"
        change = list_unusable_parts(replica, deployed)[0]
        desired, existing = change.new, change.old
    return f"the spec has {desired}, but {replica.name} has {existing}. Restore the {setting} in the spec"
