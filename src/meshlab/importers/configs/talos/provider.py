"""Import roles, versions, the endpoint and config patches from Terraform's siderolabs/talos provider."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace

from meshlab.importers.configs.aws.resources import Resource, Resources
from meshlab.importers.configs.normalize import address_of, name_of, url_of, version_of
from meshlab.importers.configs.roles import role_named
from meshlab.importers.configs.talos.documents import Config
from meshlab.importers.configs.talos.nodes import Node, stated
from meshlab.importers.configs.talos.patches import Patches
from meshlab.importers.partial_spec import Part, Stated, merge
from meshlab.model.components import Machine, Site, Zone


@dataclass(frozen=True)
class _Target:
    """A configuration, the resource that generates or applies it, and the values that identify its machine."""

    config: Config
    resource: Resource
    keys: frozenset[str]


def with_talos(machines: Stated, resources: Resources, file: str) -> Stated:
    """Return the machines with their Talos configurations. Without any, nodes come from the apply resources."""
    patches = Patches(file)
    targets = list(_targets(resources, patches, file))
    if not targets:
        return machines
    by_address = {resource.address: resource for resource in resources.all}
    by_key: dict[str, list[_Target]] = {}
    for target in targets:
        target.config.whole = not patches.missing
        for key in target.keys:
            by_key.setdefault(key, []).append(target)
    nodes = []
    matched = set()
    for part in machines.of(Machine):
        keys = _machine_keys(part, by_address.get(part.where.partition(": ")[2]))
        if exact_target := next((by_key[key][-1] for key in keys if key in by_key), None):
            matched.add(exact_target.resource.address)
            config: Config | None = exact_target.config
        else:
            config = _common([target for target in targets if target.config.role == part.get("role")])
        if config:
            nodes.append(Node(config, part.where, part.name))
    for target in targets:
        resource = target.resource
        if (
            not resource.data
            and resource.address not in matched
            and len(matched) == len(machines.of(Machine))
            and target.config.addresses
        ):
            name = "" if resource.key.isdecimal() or address_of(resource.key) else resource.key
            fallback_name = f"{target.config.role or 'node'}-{len(nodes) + 1}"
            nodes.append(
                Node(
                    target.config,
                    f"{file}: {resource.address}",
                    target.config.hostname or name,
                    fallback_name,
                    "no hostname is set",
                )
            )
    shared = min(targets, key=lambda target: target.config.role != "control-plane").config.copy()
    talos = stated(shared, nodes)
    if known := {part.name: part for part in machines.of(Machine)}:
        # The infrastructure resources already give the location; topology labels stay labels.
        parts = (
            _unplaced(part, known.get(part.name)) for part in talos.parts if part.kind not in (Site, Zone)
        )
        talos = replace(talos, parts=tuple(parts))
        return merge([replace(machines, parts=(*machines.parts, *talos.parts)), replace(talos, parts=())])
    return merge([machines, talos])


def _unplaced(part: Part, known: Part | None) -> Part:
    fields = {key: value for key, value in part.said.items() if key not in ("site", "zone")}
    return replace(part, said=fields, named=known.named if known else part.named)


def _machine_keys(part: Part, resource: Resource | None) -> list[str]:
    keys = [part.get("address", ""), part.ids.get("address", ""), part.name]
    if resource:
        keys += [_index_key(resource, part.get("role", "")), resource.text("user_data")]
    return keys


def _index_key(resource: Resource, role: str) -> str:
    """A ``for_each`` key identifies a machine; a ``count`` index does so only within a role."""
    return f"{role}[{resource.key}]" if resource.key.isdecimal() else resource.key


def _common(targets: list[_Target]) -> Config | None:
    """Return what the configurations of one role share, for a machine that matches none in particular."""
    configs = [t.config for t in targets if not t.resource.data] or [t.config for t in targets]
    if not configs:
        return None
    config = replace(configs[0].copy(), role="", hostname="", addresses={})
    for name in ("labels", "node_taints", "kubelet", "sysctls"):
        shared = set.intersection(*(set(getattr(other, name).items()) for other in configs))
        setattr(config, name, dict(sorted(shared)))
    return config


def _targets(resources: Resources, patches: Patches, file: str) -> Iterator[_Target]:
    images = resources.of("talos_image_factory_urls", "talos_image_factory_extensions_versions")
    installed = {version_of(resource.text("talos_version")) for resource in images} - {""}
    generated: dict[str, Config] = {}
    for resource in resources.of("talos_machine_configuration"):
        config = Config(role=role_named(resource.text("machine_type")), name=resource.text("cluster_name"))
        # `talos_version` selects the configuration format, which may be older than the image.
        talos = min(installed) if len(installed) == 1 else version_of(resource.text("talos_version"))
        versions = {"talos": talos, "kubernetes": version_of(resource.text("kubernetes_version"))}
        config.versions = {key: value for key, value in versions.items() if value}
        if endpoint := url_of(resource.text("cluster_endpoint")):
            config.networks["endpoint"] = endpoint
        config.places = dict.fromkeys((*config.versions, *config.networks), f"{file}: {resource.address}")
        target = _target(config, resource, patches)
        generated |= dict.fromkeys(target.keys, target.config)
        yield target
    for resource in resources.of("talos_machine_configuration_apply"):
        base = generated.get(resource.text("machine_configuration_input")) or generated.get(resource.key)
        config = base.copy() if base else Config()
        if address := address_of(resource.text("node")):
            config.addresses.setdefault(address, resource.address)
        yield _target(config, resource, patches)


def _target(config: Config, one: Resource, patches: Patches) -> _Target:
    listed = one.values.get("config_patches")
    where = f"{one.base}.config_patches"
    for patch in listed if isinstance(listed, list) else ():
        if isinstance(patch, str):
            config = patches.text(config, patch, where, 0)
        else:
            config = patches.unread(
                config, where, "a patch that cannot be evaluated; also import the machine configurations"
            )
    keys = {
        *config.addresses,
        name_of(config.hostname),
        _index_key(one, config.role),
        f"${{{one.address}.machine_configuration}}",
    }
    return _Target(config, one, frozenset(keys - {""}))
