"""Write a cluster's template, machine classes and patches as files for omnictl."""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from importlib import resources
from typing import Any

from meshlab.importers.configs.omni_template import CLASSES_FILE
from meshlab.live import yaml_text
from meshlab.live.omni import install_disks, machine_labels
from meshlab.live.omni.resources import LABEL_CLUSTER
from meshlab.live.talos.config_layout.key_paths import read_path
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.systems.exported import Export
from meshlab.provision.systems.omni.rendering import ClusterTemplate, build_extra_resources, render_template
from meshlab.provision.systems.omni.user_patches import build_patch_resources
from meshlab.provision.systems.talos.exporting import describe_export_differences
from meshlab.provision.systems.talos.patches.references import REDACTED_PATCH_HEADER, read_redacted_patches
from meshlab.review.compatibility import parse_version

OMNI_TEMPLATE_FILE = "omni-template.yaml"
KEY_CHECK_FILE = "volume_keys.awk"
KMS_PLACEHOLDER = "OMNI_KMS_URL"
"""What stands for the URL of Omni's key management service, which only Omni knows."""
_UUID_HEADER = "# Omni knows machines by their UUIDs: put each in place of its name (omnictl get machines).\n"
_CLASSES_HEADER = (
    "# operate.sh applies this before the template. It replaces the labels that these machines have.\n"
)
_PREVIEW_HEADER = (
    "# Machine names stand for their UUIDs. Volume encryption and registry logins are not shown.\n"
    "# Each machine gets its own copy of the patches of the cluster and of the control plane.\n"
)


def add_template(export: Export, template: ClusterTemplate) -> None:
    """Add the template's files to an export, with the commands that apply them."""
    if template.disk_encryption:
        template = _with_encryption(template, _read_unencrypted_volumes(export.earlier_files))
    # A sync deletes each patch of the cluster that the template lacks (Omni v1.15.2, ``template/template.go``).
    user_patches = {name: read_redacted_patches(node) for name, node in template.nodes.items()}
    _require_uniform_classes(template)
    files = export_template(template, export.topology.versions.omni, export.config_contract, user_patches)
    export.files |= files
    if template.backup_every_s:
        export.commands += [
            "# Omni takes etcd backups only if this shows a store and no error. Add one under Settings > Backups.",
            "omnictl get etcdbackupstorestatuses -o yaml",
        ]
    sync_commands = _list_sync_commands(files, uses_kms=template.disk_encryption)
    if template.disk_encryption:
        export.files[KEY_CHECK_FILE] = _render_key_check(template)
        sync_commands[:0] = _list_kms_commands(export.topology.name)
    export.commands += sync_commands
    export.change_commands += [
        "# Omni refuses new versions of Talos and Kubernetes in one sync. Export and sync one, and then the other.",
        *sync_commands,
    ]
    export.differences.append(
        "A config change can reboot a machine without a drain. A sync refuses to change a setting that all"
        " control-plane nodes share"
    )
    for name, node in template.nodes.items():
        export.differences += describe_export_differences(node)
        if node.encrypt_volumes:
            export.unencrypted_volumes += [
                (name, volume.name) for volume in node.user_volumes if not volume.kms_endpoint
            ]


def _require_uniform_classes(template: ClusterTemplate) -> None:
    for group in template.groups:
        members = [template.nodes[name] for name, other in template.classes.items() if other == group]
        if len({tuple(patch.digest for patch in node.patches) for node in members}) > 1:
            raise CannotPlan(
                f"the machines of the class {group} have different patches, which Omni's template cannot express:"
                " give the patches to their group, or put these machines in separate classes"
            )


def export_template(
    template: ClusterTemplate,
    omni_version: str,
    config_contract: str = "",
    user_patches: Mapping[str, Sequence[str]] | None = None,
) -> dict[str, str]:
    """Return the files by name. The names of the machines stand for their UUIDs, which only Omni knows."""
    placeholders = {name: name for name in template.nodes}
    header = _UUID_HEADER + (REDACTED_PATCH_HEADER if any((user_patches or {}).values()) else "")
    files = {
        OMNI_TEMPLATE_FILE: header + render_template(template, placeholders, config_contract, user_patches)
    }
    if template.classes:
        classes = build_extra_resources(template, {name: name for name in template.classes})
        # From Omni 1.11, install disks are separate resources.
        if not omni_version or parse_version(omni_version) >= (1, 11):
            classes = list(install_disks.extract_disk_resources(classes))
        files[CLASSES_FILE] = _UUID_HEADER + _CLASSES_HEADER + machine_labels.as_yaml(classes)
    return files


def preview_template(template: ClusterTemplate, omni_version: str) -> str:
    """Return the exported files without their instructions, and the user's patches, as one YAML text."""
    files = export_template(template, omni_version)
    documents = [re.sub(r"\A(#.*\n)+", "", text) for text in files.values()]
    texts = {name: read_redacted_patches(node) for name, node in template.nodes.items()}
    if patches := build_patch_resources(template, {name: name for name in template.nodes}, texts):
        documents.append(machine_labels.as_yaml(patches))
    return _PREVIEW_HEADER + "---\n".join(documents)


def _render_key_check(template: ClusterTemplate) -> str:
    """Return the awk program, followed by whether each volume gets a key. A user's patch may give it one too."""
    program = (resources.files("meshlab.provision.systems.omni") / KEY_CHECK_FILE).read_text("utf-8")
    return program + "".join(
        f'BEGIN {{ gets_key["{volume.name} on {name}"] = {int(bool(volume.kms_endpoint))} }}\n'
        for name, node in template.nodes.items()
        for volume in node.user_volumes
        if volume.kms_endpoint or not node.patches
    )


def _list_kms_commands(cluster: str) -> list[str]:
    """Return the commands that read the URL of the KMS, without which the files cannot be completed.

    A new folder does not know which volumes exist without encryption, so the commands ask Omni first.
    The KMS has the URL that machines join with, whose query is the join token.
    """
    return [
        "# This stops if these files would change whether an existing volume is encrypted.",
        f"kms=$(configs=$(omnictl get redactedclustermachineconfigs -l {LABEL_CLUSTER}={cluster}"
        " -o 'jsonpath={.spec.data}')"
        f" && printf '%s\\n' \"$configs\" | awk -f {KEY_CHECK_FILE}"
        " && omnictl jointoken omni-endpoint | cut -d '?' -f 1)",
    ]


def _list_sync_commands(files: Mapping[str, str], *, uses_kms: bool) -> list[str]:
    """Return the commands that apply the files. They complete copies, so that the next export finds no edits."""
    copies = {name: name.replace(".yaml", ".local.yaml") for name in files}
    commands = []
    for name, copy in copies.items():
        if uses_kms:
            # An interactive shell goes on if `kms` is empty, and must then find no earlier copy to sync.
            commands.append(f"rm -f {copy}")
            commands.append(f'sed "s|{KMS_PLACEHOLDER}|${{kms:?}}|g" {name} > {copy}')
        else:
            commands.append(f"cp {name} {copy}")
    return [
        *commands,
        "# In each copy, put the UUID of each machine in place of its name (omnictl get machinestatus).",
        "# This changes running machines one at a time, and waits for their pods. If it was interrupted, add --resume.",
        "sh operate.sh sync",
    ]


def _with_encryption(template: ClusterTemplate, unencrypted: Collection[tuple[str, str]]) -> ClusterTemplate:
    """Return the template with a KMS key for each user volume that needs one, except the `unencrypted` ones.

    Those exist already. Talos would accept a key for them, and then fail to open them at the next boot.
    """
    nodes = dict(template.nodes)
    for name, node in template.nodes.items():
        if node.encrypt_volumes:
            volumes = (
                volume
                if (name, volume.name) in unencrypted
                else replace(volume, kms_endpoint=KMS_PLACEHOLDER)
                for volume in node.user_volumes
            )
            nodes[name] = replace(node, user_volumes=tuple(volumes))
    return replace(template, nodes=nodes)


def _read_unencrypted_volumes(files: Mapping[str, str]) -> set[tuple[str, str]]:
    """Return the machine and name of each user volume that an export's files configure without encryption."""
    volumes = set()
    for name in files.keys() & {OMNI_TEMPLATE_FILE, CLASSES_FILE}:
        try:
            patches = list(_iter_patches(files[name]))
        except ValueError as error:
            raise CannotPlan(
                f"{name} of the earlier export cannot be read, so it is unknown which volumes are encrypted. Restore"
                f" it from Git: {error}"
            ) from None
        for documents in patches:
            # The user may have put UUIDs in place of the machines' names, but not of their hostnames.
            hostname = next(filter(None, (read_path(item, "hostname") for item in documents)), "")
            volumes |= {
                (hostname, item["name"])
                for item in documents
                if read_path(item, "kind") == "UserVolumeConfig" and "encryption" not in item
            }
    return volumes


def _iter_patches(text: str) -> Iterator[list[Any]]:
    """Yield the documents of each patch in a template or in a file of resources."""
    for document in yaml_text.load_all(text):
        inline = [read_path(patch, "inline") for patch in read_path(document, "patches") or ()]
        for patch in (*inline, read_path(document, "spec.data")):
            if isinstance(patch, str):
                yield yaml_text.load_all(patch)
