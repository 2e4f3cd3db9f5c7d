"""Write a machine's config as the patches and the command for ``talosctl gen config``.

A patch is a list of documents, of which the first is the main, v1alpha1 one. Talos 1.14 has separate documents for many
of its fields, and rejects a config that has a setting in both forms.
"""

import shlex
from collections.abc import Iterable, Iterator
from functools import reduce

from meshlab.live import yaml_text
from meshlab.live.talos import image_factory
from meshlab.live.talos.config_layout.folding import list_replacing_kinds
from meshlab.live.talos.config_schema.documents import split_v1alpha1
from meshlab.live.talos.config_schema.images import set_images
from meshlab.live.talos.config_schema.minors import get_default_installer, get_minor
from meshlab.live.talos.machine_config import build_flannel_patch, build_patch_base
from meshlab.live.talos.patch import Document, apply_patch_document, parse_documents
from meshlab.live.talos.settings import ClusterSettings, NodeSettings
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.machine_settings import PlannedCluster, PlannedNode
from meshlab.provision.systems.talos.patches.generated import (
    build_cluster_patch,
    build_control_plane_patch,
    build_machine_patch,
)
from meshlab.provision.systems.talos.patches.references import (
    REDACTED_PATCH_HEADER,
    list_node_documents,
    read_redacted_patches,
)

_KINDS_WITH_KEYS = frozenset({"KubeClusterConfig", "KubeServiceAccountConfig"})
"""Using these documents moves the service account's key, which an export does not have."""
_LAYOUT_HEADER = (
    "# These patches have the v1alpha1 layout: use `talosctl gen config --talos-version v1.13`.\n"
)


def list_change_commands(cluster: PlannedCluster) -> list[str]:
    """Return the commands that upgrade or reconfigure a running machine."""
    talosctl = "talosctl --talosconfig=talosconfig"
    return [
        "# Before each machine, wait until every pod of the chains and of Vault is Ready.",
        "# For another Talos or other extensions, one machine at a time. IMAGE is `install.image` in talos/NAME.yaml.",
        f"{talosctl} upgrade --nodes ADDRESS --image IMAGE",
        "# For another Kubernetes, once, on a control-plane node. Do this before you apply a config.",
        f"{talosctl} upgrade-k8s --nodes ADDRESS --to {cluster.kubernetes_version.removeprefix('v')}",
        "# Repeat the machine's `talosctl gen config` with --force. It can reboot, so change one machine at a time.",
        f"{talosctl} apply-config --nodes ADDRESS --file NAME.config.yaml --dry-run",
        f"{talosctl} apply-config --nodes ADDRESS --file NAME.config.yaml",
    ]


def describe_talosctl_version(cluster: PlannedCluster) -> str:
    """Return a shell comment. An older talosctl may not know the documents of the cluster's Talos."""
    minor = ".".join(cluster.talos_version.split(".")[:2])
    return f"# Use talosctl {minor} or later."


def build_patch_files(cluster: PlannedCluster, node: PlannedNode) -> dict[str, str]:
    """Return one machine's patches by file name, in the order in which they apply."""
    cluster_settings = cluster.to_talos()
    node_settings = node.to_talos()
    header = _LAYOUT_HEADER if get_minor(cluster.talos_version).generates_kubernetes_documents else ""
    files = {"talos/all.yaml": header + yaml_text.dump_all(build_cluster_patch(cluster_settings))}
    if node.role == "controlplane":
        patch = build_control_plane_patch(cluster_settings)
        patch[0]["cluster"]["apiServer"]["disablePodSecurityPolicy"] = True
        files["talos/controlplane.yaml"] = yaml_text.dump_all(patch)
        if cluster.flannel_mtu:
            files["talos/controlplane.network.yaml"] = yaml_text.dump_all(
                _build_network_patch(cluster_settings)
            )
    files[f"talos/{node.hostname}.yaml"] = yaml_text.dump_all(
        _build_own_patch(cluster_settings, node_settings)
    )
    user_patches = read_redacted_patches(node)
    user_documents = [document for text in user_patches for document in parse_documents(text)]
    if layout := _build_layout_patch(cluster_settings, node_settings, user_documents):
        files[f"talos/{node.hostname}-layout.yaml"] = yaml_text.dump_all(layout)
    for number, text in enumerate(user_patches, 1):
        files[f"talos/{node.hostname}-patch-{number:02d}.yaml"] = REDACTED_PATCH_HEADER + text
    return files


def format_talosctl_command(cluster: PlannedCluster, node: PlannedNode, patch_files: Iterable[str]) -> str:
    """Return the command that generates one machine's config. It holds the settings that the patches do not."""
    version = cluster.talos_version
    options = {
        "--with-secrets": "secrets.yaml",
        "--talos-version": "v1.13" if get_minor(version).generates_kubernetes_documents else version,
        "--kubernetes-version": cluster.kubernetes_version,
        "--output-types": node.role,
        "--output": f"{node.hostname}.config.yaml",
    }
    words = ["talosctl", "gen", "config", cluster.name, cluster.endpoint]
    words += [f"{flag}={value}" for flag, value in options.items()]
    return shlex.join([*words, *(f"--config-patch=@{file}" for file in patch_files)])


def require_exportable(node: PlannedNode) -> None:
    """Raise `CannotPlan` if the config from talosctl would lack something that the spec asks for."""
    if kinds := sorted(list_replacing_kinds(list_node_documents([node])) & _KINDS_WITH_KEYS):
        raise CannotPlan(
            f"{node.hostname}: a patch has {kinds[0]}, which needs the service account's key, and an export has no"
            " keys. Write that patch with the fields of the v1alpha1 document, or use `meshlab apply`"
        )


def build_schematic_files(node: PlannedNode) -> dict[str, str]:
    """Return the schematic of the machine's installer by file name, if meshlab derived it from extensions."""
    if not node.schematic_extensions:
        return {}
    schematic = image_factory.compute_schematic_id(node.schematic_extensions)
    return {
        f"talos/schematics/{schematic[:12]}.yaml": image_factory.format_schematic(node.schematic_extensions)
    }


def format_upload_command(schematic_file: str) -> str:
    """Return the command that registers a schematic. Image Factory serves no image for an unknown one."""
    return f"curl --fail --data-binary @{schematic_file} {image_factory.SCHEMATICS_URL}"


def describe_export_differences(node: PlannedNode) -> Iterator[str]:
    """Yield what an apply does for a machine that its exported config does not, in either mode."""
    yield "The registry logins of a target file are not exported"
    if node.install_disk:
        yield "Install disks are not inspected: the installer erases whatever they hold"


def _build_own_patch(cluster: ClusterSettings, node: NodeSettings) -> list[Document]:
    """Return a machine's generated patch, with the settings that Omni would otherwise add."""
    documents = build_machine_patch(node)
    image = node.install_image or get_default_installer(cluster.talos_version)
    documents[0]["machine"] |= {
        "certSANs": list(node.cert_sans),
        "features": {"rbac": True, "apidCheckExtKeyUsage": True},
        "install": {"disk": node.install_disk, "image": image},
    }
    set_images(documents[0], cluster.images, cluster.kubernetes_version, control_plane=False)
    return documents


def _build_network_patch(cluster: ClusterSettings) -> list[Document]:
    """Return the patch that sets flannel's MTU. Talos rejects that document beside ``cluster.network``."""
    network = build_cluster_patch(cluster)[0]["cluster"]["network"] | {"dnsDomain": cluster.dns_domain}
    _, *documents = split_v1alpha1([{"cluster": {"network": network}}], {"KubeFlannelCNIConfig"})
    deletion = {"cluster": {"network": {"$patch": "delete"}}}
    return [deletion, *reduce(apply_patch_document, build_flannel_patch(cluster), documents)]


def _build_layout_patch(
    cluster: ClusterSettings, node: NodeSettings, patches: list[Document]
) -> list[Document]:
    """Return the patch that moves generated settings into the Talos 1.14 documents that the user's patches have."""
    from meshlab.provision.systems.talos.patches.validation import build_placeholder_bundle

    if not list_replacing_kinds(patches):
        return []
    before = build_patch_base(build_placeholder_bundle(), cluster, node, [])
    main_after, *others_after = build_patch_base(build_placeholder_bundle(), cluster, node, patches)
    deletions = _build_deletions(before[0], main_after)
    moved = [document for document in others_after if document not in before]
    return [deletions, *moved] if deletions else moved


def _build_deletions(old: Document, new: Document) -> Document:
    """Return the patch that deletes the keys of `old` that `new` lacks."""
    return {
        key: _build_deletions(value, new[key]) if key in new else {"$patch": "delete"}
        for key, value in old.items()
        if value != new.get(key)
    }
