"""Compare an export with the earlier one in its folder, which stands in for the cluster.

The earlier objects supply the names of replicas and Services and the claim sizes of releases before 0.7, and show the
changes that no controller can make. They may never have been applied, so `prepare` checks the cluster itself.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from meshlab.model import InputError, Topology, Workload
from meshlab.model.messages.sanitize import join_names
from meshlab.model.parsing import read_text, strip_positions
from meshlab.model.parsing.coercion import dig
from meshlab.model.parsing.yaml_text import parse_yaml_documents
from meshlab.model.platform.chain_names import name_replicas
from meshlab.model.profiles.deployment import PLACEHOLDER_SIZE, SERVICE_LABEL
from meshlab.model.units import parse_kubernetes_quantity
from meshlab.provision.manifests import vault
from meshlab.provision.manifests.gitops import keep_template_sizes
from meshlab.provision.manifests.vault import Manifest
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.systems.chains.running import DeployedChains, DeployedReplica, parse_chains
from meshlab.provision.systems.kubernetes.objects import format_path
from meshlab.provision.systems.vault.images import ServerImage, require_compatible_image


def read_exported_objects(path: Path) -> list[Manifest]:
    """Return the manifests of an earlier export; none if there is no such file.

    Raises
    ------
    InputError
        The file cannot be read. Overwriting it could then rename a replica.
    """
    if not path.exists():
        return []
    hint = "it has the names of the chain replicas: restore it, or set `replica-names` and delete it"
    try:
        documents = parse_yaml_documents(read_text(path, hint=hint), str(path))
        objects = [strip_positions(item) for item in documents if item]
        if objects and all(replica.machine for replica in parse_chains(objects).replicas):
            return objects
    except InputError as error:
        raise InputError(replace(problem, hint=hint) for problem in error.problems) from None
    except AttributeError, KeyError, TypeError:
        pass
    raise InputError.single(str(path), "not the manifests of an earlier export", hint)


def with_exported_names(topology: Topology, exported: DeployedChains) -> Topology:
    """Return the topology with the names that its replicas have in an earlier export."""

    def rename(workload: Workload) -> Workload:
        names = exported.name_replicas(workload)
        if names == name_replicas(workload):
            return workload
        return replace(workload, replica_names=tuple(names.items()))

    components = tuple(
        rename(component) if isinstance(component, Workload) and component.is_blockchain else component
        for component in topology
    )
    return replace(topology, components=components)


def follow_earlier(objects: Sequence[Manifest], earlier: Sequence[Manifest]) -> list[Manifest]:
    """Return the objects with the claim sizes that cannot change.

    Raises
    ------
    CannotPlan
        Applying them would change an immutable field, or stop a Service.
    """
    earlier_by_name = {_describe(item): item for item in earlier}
    followed = []
    for item in objects:
        old = earlier_by_name.get(_describe(item))
        if old and item["kind"] == "StatefulSet":
            followed.append(_follow_stateful_set(item, old))
        elif old and item["kind"] == "PersistentVolumeClaim":
            followed.append(item | {"spec": old["spec"]})
        else:
            followed.append(item)
    _require_members(parse_chains(objects), parse_chains(earlier))
    _require_same_seal(objects, earlier)
    return followed


def _describe(item: Manifest) -> str:
    return f"{item['kind']} {format_path(item)}"


def _follow_stateful_set(item: Manifest, old: Manifest) -> Manifest:
    """Only Vault's has several pods, or claim templates that come and go."""
    followed = keep_template_sizes(item, old)
    if followed["spec"]["volumeClaimTemplates"] != old["spec"].get("volumeClaimTemplates"):
        raise CannotPlan(
            f"{_describe(item)}: Kubernetes refuses to add or remove a claim template. Restore its volumes in the"
            " spec. Or export to an empty directory, whose README has the command that recreates the StatefulSet"
        )
    count, old_count = item["spec"]["replicas"], old["spec"].get("replicas", 1)
    if count <= old_count // 2:
        raise CannotPlan(
            f"{_describe(item)} would keep {count} of its {old_count} voters, which is no quorum. First remove the"
            " others with `operator raft remove-peer`, then export to an empty directory"
        )
    return followed


def _require_same_seal(objects: Sequence[Manifest], earlier: Sequence[Manifest]) -> None:
    new, old = vault.find_seal(objects), vault.find_seal(earlier)
    if new and old and new != old:
        raise CannotPlan(
            f"Vault's seal would change from {old} to {new}, which leaves each restarted pod sealed. Restore `seal`."
            " To migrate, stop the controller, adopt the cluster and run `meshlab apply --migrate-seal`. After that,"
            " or if Vault was never initialized, export to an empty directory"
        )


def _require_members(new: DeployedChains, old: DeployedChains) -> None:
    for service in new.services:
        name = service["metadata"]["name"]
        if old.list_members(name) and not any(_can_select(new, name, replica) for replica in old.replicas):
            raise CannotPlan(
                f"Service {name} would select none of the replicas that run. Restore its workload's network,"
                " mode and `expose`, and add a workload on other machines. If the earlier export was never applied, or"
                " you accept the outage, export to an empty directory"
            )


def _can_select(new: DeployedChains, service: str, running: DeployedReplica) -> bool:
    """A pod keeps its labels until it restarts. `prepare` adds those that a pod of the new export lacks."""
    selector = new.get_selector(service)
    stays = any(member.name == running.name for member in new.list_members(service))
    labels = {**selector, **running.labels} if stays else running.labels
    return selector.items() <= labels.items()


def describe_name_risks(topology: Topology, exported: DeployedChains) -> Iterator[str]:
    """Yield the `replica-names` that the spec lacks."""
    chains = [workload for workload in topology.workloads if workload.is_blockchain and workload.machines]
    for workload in chains:
        names = exported.name_replicas(workload)
        if not workload.replica_names or names != name_replicas(workload):
            mapping = ", ".join(f"{machine}: {name}" for machine, name in names.items())
            yield (
                f"{workload.name}: set `replica-names: {{{mapping}}}` in the spec. Without it, an export to another"
                " directory renames these replicas when `machines` changes"
            )


def describe_changes(objects: Sequence[Manifest], earlier: Sequence[Manifest]) -> Iterator[str]:
    """Yield what the operator must know or do, beyond the README's routine."""
    new, old = parse_chains(objects), parse_chains(earlier)
    for replica in old.replicas:
        successor = new.get(replica.name)
        if successor is None:
            yield (
                f"{replica.name} on {replica.machine} is no longer exported, and keeps running. Before you"
                f" reconfigure its machine, run `sh operate.sh retire {replica.name}`. If its successor needs the same"
                " server, add --allow-outage, because the command would wait for it"
            )
        elif successor.programs != replica.programs or successor.data != replica.data:
            yield (
                f"{replica.name} gets another client, network or history, and may prune its data or fail on it when"
                " it restarts. `prepare` refuses that: add a workload on other machines instead"
            )
        elif SERVICE_LABEL not in replica.labels:
            yield f"{replica.name} leaves its Service unless you run `sh operate.sh prepare` before you commit"
    yield from _describe_service_changes(new, old)
    yield from _describe_volume_changes(objects, earlier)
    yield from _describe_vault_change(objects, earlier)

    templates = (template for item in objects for template in dig(item, "spec", "volumeClaimTemplates") or ())
    sizes = {dig(template, "spec", "resources", "requests", "storage") for template in templates}
    if sizes - {PLACEHOLDER_SIZE}:
        yield (
            "the claim templates keep the sizes of an earlier release, so keep exporting to this directory."
            " docs/gitops.md says how to become independent of it"
        )


def _describe_service_changes(new: DeployedChains, old: DeployedChains) -> Iterator[str]:
    for service in old.services:
        name = service["metadata"]["name"]
        if not new.get_service(name):
            yield f"Service {name} is no longer exported, so a controller deletes it. Move its clients first"
        elif lost := [item.name for item in old.list_members(name) if not _can_select(new, name, item)]:
            members = new.list_members(name)
            yield (
                f"Service {name} loses {join_names(lost)}, and then serves {members[0].data} from"
                f" {join_names([item.name for item in members])}. `prepare` refuses that without --allow-outage"
            )


def _describe_volume_changes(objects: Sequence[Manifest], earlier: Sequence[Manifest]) -> Iterator[str]:
    new, old = _index_capacities(objects), _index_capacities(earlier)
    if smaller := [name for name, size in new.items() if size < old.get(name, size)]:
        yield f"a smaller size for {join_names(smaller)} frees no space: Talos never shrinks a partition or its data"
    if larger := [name for name, size in new.items() if size > old.get(name, size)]:
        yield (
            f"a larger size for {join_names(larger)} resizes no partition, so check that each is large enough. The"
            " machines' configs may now have other sizes, also for EPHEMERAL, which only new partitions get"
        )


def _index_capacities(objects: Sequence[Manifest]) -> dict[str, float]:
    return {
        item["metadata"]["name"]: parse_kubernetes_quantity(dig(item, "spec", "capacity", "storage")) or 0.0
        for item in objects
        if item["kind"] == "PersistentVolume"
    }


def find_vault_image(objects: Sequence[Manifest]) -> ServerImage | None:
    """Return the image of Vault's servers; None if the objects have no Vault."""
    for item in objects:
        if (item["kind"], item["metadata"].get("namespace")) == ("StatefulSet", vault.NAMESPACE):
            return ServerImage.from_pod(item["spec"]["template"])
    return None


def _describe_vault_change(objects: Sequence[Manifest], earlier: Sequence[Manifest]) -> Iterator[str]:
    """It is no refusal, because the earlier image may never have started."""
    new, old = find_vault_image(objects), find_vault_image(earlier)
    try:
        if new and old:
            require_compatible_image(new, [old])
    except CannotPlan as error:
        yield str(error)
