"""Export a bring-up as input files for Terraform, omnictl, talosctl and kubectl."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from meshlab.importers.configs.omni_template import CLASSES_FILE
from meshlab.live import yaml_text
from meshlab.live.omni import install_disks, machine_labels
from meshlab.live.talos.config_schema.minors import get_minor
from meshlab.live.talos.config_secrets import mask_secrets
from meshlab.live.talos.patch import parse_documents
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.export.aws import build_terraform_config
from meshlab.provision.plan.builder import Mode
from meshlab.provision.plan.plan import Plan
from meshlab.provision.systems.omni import rendering
from meshlab.provision.systems.omni.user_patches import build_patch_resources
from meshlab.provision.systems.talos.configuration import parse_cluster_settings, parse_node_settings
from meshlab.provision.systems.talos.patches.references import read_patch_texts
from meshlab.review.compatibility import parse_version

TERRAFORM_FILE = "aws.tf.json"
OMNI_TEMPLATE_FILE = "omni-template.yaml"
OMNI_PATCHES_FILE = "omni-patches.yaml"
KUBERNETES_FILE = "kubernetes.yaml"
_APPLY_FIRST_HEADER = (
    "# Before the template: omnictl apply -f FILE. It replaces the labels that these machines have.\n"
)
_UUID_HEADER = "# Omni knows machines by their UUIDs: put each in place of its name (omnictl get machines).\n"
_LAYOUT_HEADER = (
    "# These patches have the v1alpha1 layout: use `talosctl gen config --talos-version v1.13`.\n"
)
_REDACTED = "REDACTED"
_PATCH_HEADER = (
    f"# Values that could be secret read {_REDACTED}. Restore them from your patches before use.\n"
)
_ENCRYPTION_HEADER = (
    "# Unlike `meshlab apply`, this template does not encrypt user volumes: that needs Omni's KMS URL.\n"
)


def export_files(topology: Topology, target: Target, mode: Mode | None = None) -> dict[str, str]:
    """Return file contents by name. No live system is contacted, and the files contain no secrets.

    `aws.tf.json` is for Terraform or OpenTofu, and `kubernetes.yaml` for ``kubectl apply``.
    `omni-template.yaml` is for ``omnictl cluster template``; direct mode has patches for ``talosctl gen
    config`` instead. The files do not bootstrap etcd, initialise or unseal Vault, or generate keys and
    certificates.

    Raises
    ------
    CannotPlan
        The design cannot be provisioned.
    """
    plan = plan_bringup(topology, target, mode, compare_live=False, for_export=True)
    files = {}
    region = next((site.region for site in topology.sites if site.region), "")
    if configuration := build_terraform_config(plan, region):
        files[TERRAFORM_FILE] = json.dumps(configuration, indent=2) + "\n"
    files |= _export_machine_configs(plan, topology.versions.omni)
    manifests = [step.settings["manifest"] for step in plan if "manifest" in step.settings]
    return files | {KUBERNETES_FILE: yaml_text.dump_all(manifests)}


def _export_machine_configs(plan: Plan, omni_version: str) -> dict[str, str]:
    """Return the Omni cluster template, or the configuration patches for talosctl."""
    files = {}
    for step in plan:
        if step.operation == "omni.cluster":
            names = {name: name for name in step.settings["nodes"]}
            files[OMNI_TEMPLATE_FILE] = _build_template_header(step.settings) + rendering.render_template(
                step.settings, names
            )
            files |= _export_omni_patches(step.settings)
            if "classes" in step.settings:
                class_members = {name: name for name in step.settings["classes"]}
                resources = rendering.build_extra_resources(step.settings, class_members)
                # From Omni 1.11, install disks are separate resources.
                if not omni_version or parse_version(omni_version) >= (1, 11):
                    resources = list(install_disks.extract_disk_resources(resources))
                files[CLASSES_FILE] = _UUID_HEADER + _APPLY_FIRST_HEADER + machine_labels.as_yaml(resources)
        elif step.operation == "talos.config":
            cluster = parse_cluster_settings(step.settings)
            node = parse_node_settings(step.settings)
            node_patches = rendering.build_machine_patch(node)
            node_patches[0]["machine"]["install"] = {"disk": node.install_disk}
            files |= {
                "talos/all.yaml": (
                    _LAYOUT_HEADER if get_minor(cluster.talos_version).generates_kubernetes_documents else ""
                )
                + yaml_text.dump_all(rendering.build_cluster_patch(cluster)),
                "talos/controlplane.yaml": yaml_text.dump_all(rendering.build_control_plane_patch(cluster)),
                f"talos/{node.hostname}.yaml": yaml_text.dump_all(node_patches),
            }
            for number, text in enumerate(read_patch_texts(step.settings["node"]), 1):
                files[f"talos/{node.hostname}-patch-{number:02d}.yaml"] = _PATCH_HEADER + _redact(text)
    return {name: text for name, text in files.items() if text}


def _build_template_header(settings: Mapping[str, Any]) -> str:
    encrypts_volumes = any(node.get("encrypt_volumes") for node in settings["nodes"].values())
    return _UUID_HEADER + (_ENCRYPTION_HEADER if encrypts_volumes else "")


def _export_omni_patches(settings: Mapping[str, Any]) -> dict[str, str]:
    names = {name: name for name in settings["nodes"]}
    texts = {name: list(map(_redact, read_patch_texts(node))) for name, node in settings["nodes"].items()}
    patches = build_patch_resources(settings, names, texts)
    header = f"{_UUID_HEADER}# Before the template: omnictl apply -f FILE.\n{_PATCH_HEADER}"
    return {OMNI_PATCHES_FILE: header + machine_labels.as_yaml(patches)} if patches else {}


def _redact(patch: str) -> str:
    """Return a patch with a placeholder for every value that is not known to be public."""
    return yaml_text.dump_all(
        [
            mask_secrets(document, str(document.get("kind", "")), lambda path, value: _REDACTED)
            for document in parse_documents(patch)
        ]
    )
