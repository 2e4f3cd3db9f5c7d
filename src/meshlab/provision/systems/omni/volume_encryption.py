"""Encrypt new user volumes with Omni's key management service (KMS), as Omni does for STATE and EPHEMERAL.

Talos cannot encrypt a volume that holds a file system, so an existing volume keeps its setting. Source: Omni b1ea5df2,
``cluster_machine_encryption.go``: the KMS has the URL that machines join with.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any
from urllib.parse import urlsplit

from meshlab.live import yaml_text
from meshlab.live.omni import install_disks, machine_labels
from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniClient
from meshlab.live.omni.clusters import TemplateChange
from meshlab.live.omni.template import DesiredResource
from meshlab.live.talos.config_layout.key_paths import read_path
from meshlab.live.talos.patch import apply_patch_document, parse_documents
from meshlab.live.talos.resources import Resource
from meshlab.live.talos.setting_effects import SettingEffect
from meshlab.live.talos.volume_formats import VOLUME_ID_PREFIXES, VolumeFormat, read_volume_formats
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.omni.calls import connect_to_machine
from meshlab.provision.systems.omni.inspection import read_machine_disks
from meshlab.provision.systems.omni.interruptions import applies_to
from meshlab.provision.systems.omni.rendering import ClusterTemplate
from meshlab.provision.systems.talos.calls import translate_talos_errors
from meshlab.provision.systems.talos.volume_changes import find_impossible_changes

DISK_ENCRYPTION_MESSAGE = "Omni cannot change `disk-encryption`: undo the change, or build a new cluster"


def with_volume_encryption(
    context: OperationContext, omni: OmniClient, template: ClusterTemplate, machines: Mapping[str, str]
) -> ClusterTemplate:
    """Return the template with the KMS endpoint of each user volume that is, or will be, encrypted."""
    if not any(node.encrypt_volumes for node in template.nodes.values()):
        return template
    endpoints = _read_configured_volumes(omni, context.cluster)
    nodes = dict(template.nodes)
    for name, uuid in machines.items():
        volumes = nodes[name].user_volumes
        if new_names := [volume.name for volume in volumes if (uuid, volume.name) not in endpoints]:
            cluster = next((machine.spec.cluster for machine in omni.machines() if machine.id == uuid), "")
            labels = {
                label for disk in read_machine_disks(context, omni, uuid, cluster) for label in disk.contents
            }
            endpoint = _read_kms_endpoint(omni)
            for volume_name in new_names:
                has_partition = f"u-{volume_name}" in labels
                endpoints[uuid, volume_name] = "" if has_partition else endpoint
        volumes = tuple(replace(volume, kms_endpoint=endpoints[uuid, volume.name]) for volume in volumes)
        nodes[name] = replace(nodes[name], user_volumes=volumes)
    return replace(template, nodes=nodes)


def _read_configured_volumes(omni: OmniClient, cluster: str) -> dict[tuple[str, str], str]:
    """Return the KMS endpoint of each volume in meshlab's own patches, by machine UUID and name; empty if none."""
    endpoints = {}
    for label in (types.LABEL_CLUSTER, machine_labels.CLUSTER_LABEL):
        for patch in omni.resources(types.CONFIG_PATCH, {label: cluster}):
            if not machine_labels.is_generated_patch(patch) or patch.id.endswith("-user-meshlab"):
                continue
            for volume in install_disks.get_user_volumes(patch):
                key = next(iter(read_path(volume, "encryption.keys") or ()), None)
                machine = install_disks.get_patch_machine(patch)
                endpoints[machine, read_path(volume, "name")] = read_path(key, "kms.endpoint") or ""
    return endpoints


def _read_kms_endpoint(omni: OmniClient) -> str:
    documents = yaml_text.load_all(omni.join_config().reveal())
    url = next(
        document["apiUrl"] for document in documents if read_path(document, "kind") == "SideroLinkConfig"
    )
    return str(urlsplit(url)._replace(query="").geturl())  # The query has the join token.


def check_volume_changes(
    context: OperationContext,
    omni: OmniClient,
    patches: Sequence[Resource],
    changes: Sequence[TemplateChange],
    nodes: Mapping[str, Resource],
) -> Iterator[FieldDiff]:
    """Yield the changes to the `patches` that the existing volumes of the running `nodes` cannot follow."""
    if not nodes:
        return
    before: dict[str, DesiredResource | Resource | None] = {patch.id: patch for patch in patches}
    after = before | {change.id: change.desired for change in changes if change.kind is types.CONFIG_PATCH}
    if any(map(_switches_disk_encryption, changes)):
        yield FieldDiff(
            "disk-encryption", description=DISK_ENCRYPTION_MESSAGE, effect=SettingEffect.IMPOSSIBLE
        )
    for name, node in nodes.items():
        live = _merge_formats(filter(None, before.values()), node)
        desired = _merge_formats(filter(None, after.values()), node)
        if changed := {volume: value for volume, value in desired.items() if value != live.get(volume)}:
            with (
                translate_talos_errors(f"reading the volumes of {name}"),
                connect_to_machine(context, omni, context.cluster, node.id) as client,
            ):
                yield from find_impossible_changes(client, name, changed, live)


def _switches_disk_encryption(change: TemplateChange) -> bool:
    if change.kind is not types.CLUSTER or change.desired is None or change.existing is None:
        return False
    return bool(change.desired.spec.features.disk_encryption != change.existing.spec.features.disk_encryption)


def _merge_formats(patches: Iterable[DesiredResource | Resource], node: Resource) -> dict[str, VolumeFormat]:
    """Return a machine's volume formats. Omni merges patches from the widest scope to the narrowest, then by id."""
    narrowest_first = (types.LABEL_OWN_MACHINE, types.LABEL_MACHINE, types.LABEL_MACHINE_SET)
    documents: list[dict[str, Any]] = []
    for patch in sorted(
        patches, key=lambda patch: ([label in patch.labels for label in narrowest_first], patch.id)
    ):
        if not applies_to(patch, node):
            continue
        for document in parse_documents(patch.spec.data):
            if read_path(document, "kind") in VOLUME_ID_PREFIXES:
                documents = apply_patch_document(documents, document)
            elif encryption := read_path(document, "machine.systemDiskEncryption"):
                documents = apply_patch_document(documents, {"machine": {"systemDiskEncryption": encryption}})
    return read_volume_formats(documents)
