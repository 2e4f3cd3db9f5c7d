"""The machine configuration that a bring-up would send, rendered without a cluster."""

from __future__ import annotations

from uuid import UUID

from fakes.talos_site import shared_bundle
from meshlab.live import yaml_text
from meshlab.live.talos.machine_config import generate_machine_config
from meshlab.provision.systems.omni.rendering import render_template
from meshlab.provision.systems.talos.configuration import parse_cluster_settings, parse_node_settings
from meshlab.provision.systems.talos.patches.references import read_patch_texts


def render_config(settings) -> str:
    """Return the machine config of a ``talos.config`` step."""
    cluster, node = parse_cluster_settings(settings), parse_node_settings(settings)
    return generate_machine_config(
        shared_bundle(), cluster, node, read_patch_texts(settings["node"])
    ).reveal()


def render_omni_template(settings) -> str:
    """Return the template of an ``omni.cluster`` step. A machine's UUID is its position."""
    return render_template(
        settings, {name: str(UUID(int=index)) for index, name in enumerate(settings["nodes"])}
    )


def render_sent_documents(plan) -> dict[str, list[dict]]:
    """Return the documents by machine. In Omni mode, these are meshlab's patches, and the shared ones are by kind."""
    if plan.mode == "direct":
        configs = [step.settings for step in plan if step.operation == "talos.config"]
        return {item["node"]["hostname"]: yaml_text.load_all(render_config(item)) for item in configs}
    settings = plan["omni/cluster"].settings
    sent = {}
    for item in yaml_text.load_all(render_omni_template(settings)):
        name = list(settings["nodes"])[UUID(item["name"]).int] if item["kind"] == "Machine" else item["kind"]
        sent[name] = [
            document for patch in item.get("patches", ()) for document in yaml_text.load_all(patch["inline"])
        ]
    return sent
