"""Export a bring-up as input files for Terraform, omnictl, talosctl and kubectl."""

from __future__ import annotations

import json

from meshlab.importers.configs.omni_template import CLASSES
from meshlab.live import yaml_text
from meshlab.live.omni import install_disks, labelled
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.export.aws import terraform
from meshlab.provision.plan.draft import Mode
from meshlab.provision.plan.plan import Plan
from meshlab.provision.systems.omni import rendering
from meshlab.provision.systems.talos.configuration import cluster_settings, node_settings
from meshlab.review.versions.compatibility import numbers

AWS = "aws.tf.json"
OMNI = "omni-template.yaml"
KUBERNETES = "kubernetes.yaml"
_APPLY = "# Before the template: omnictl apply -f FILE. It replaces the labels that these machines have.\n"
_UUIDS = "# Omni knows machines by their UUIDs: put each in place of its name (omnictl get machines).\n"


def exported(topology: Topology, target: Target, mode: Mode | None = None) -> dict[str, str]:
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
    plan = plan_bringup(topology, target, mode, looked=False, for_export=True)
    files = {}
    region = next((site.region for site in topology.sites if site.region), "")
    if configuration := terraform(plan, region):
        files[AWS] = json.dumps(configuration, indent=2) + "\n"
    files |= _machines(plan, topology.versions.omni)
    manifests = [step.settings["manifest"] for step in plan if "manifest" in step.settings]
    return files | {KUBERNETES: yaml_text.dump_all(manifests)}


def _machines(plan: Plan, omni_version: str) -> dict[str, str]:
    """Return the Omni cluster template, or the configuration patches for talosctl."""
    files = {}
    for step in plan:
        if step.operation == "omni.cluster":
            names = {name: name for name in step.settings["nodes"]}
            files[OMNI] = _UUIDS + rendering.template(step.settings, names)
            if "classes" in step.settings:
                class_members = {name: name for name in step.settings["classes"]}
                resources = rendering.beside(step.settings, class_members)
                if not omni_version or numbers(omni_version) >= (1, 11):
                    resources = list(install_disks.as_resources(resources))
                files[CLASSES] = _UUIDS + _APPLY + labelled.as_yaml(resources)
        elif step.operation == "talos.config":
            cluster = cluster_settings(step.settings)
            node = node_settings(step.settings)
            node_patches = rendering.of_machine(node)
            node_patches[0]["machine"]["install"] = {"disk": node.install_disk}
            files |= {
                "talos/all.yaml": yaml_text.dump_all(rendering.of_all(cluster)),
                "talos/controlplane.yaml": yaml_text.dump_all(rendering.of_masters(cluster)),
                f"talos/{node.hostname}.yaml": yaml_text.dump_all(node_patches),
            }
    return {name: text for name, text in files.items() if text}
