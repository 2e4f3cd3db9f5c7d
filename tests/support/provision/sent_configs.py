"""The machine configuration that a bring-up would send, rendered without a cluster."""

from __future__ import annotations

import json
import re
from uuid import UUID

from fakes.talos_site import shared_bundle
from meshlab.live import yaml_text
from meshlab.live.talos.machine_config import generate_machine_config
from meshlab.provision.compare import is_wait_step
from meshlab.provision.plan.machine_settings import (
    PlannedCluster,
    PlannedNode,
)
from meshlab.provision.plan.settings import read_settings
from meshlab.provision.systems.omni.rendering import ClusterTemplate, render_template
from meshlab.provision.systems.talos.patches.references import read_patch_texts

_GENERATED_VALUE_PATTERN = re.compile(r"\b(?:crt|key|token|id|secret\w*): \S{20,}")
_RENDERED: dict[str, str] = {}


def render_config(settings) -> str:
    """Return the machine config of a ``talos.config`` step."""
    cluster = read_settings(PlannedCluster, settings["cluster"])
    node = read_settings(PlannedNode, settings["node"])
    return generate_machine_config(
        shared_bundle(), cluster.to_talos(), node.to_talos(), read_patch_texts(node)
    ).reveal()


def render_omni_template(settings) -> str:
    """Return the template of an ``omni.cluster`` step. A machine's UUID is its position."""
    template = read_settings(ClusterTemplate, settings)
    return render_template(
        template, {name: str(UUID(int=index)) for index, name in enumerate(template.nodes)}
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


def render_requests(plan) -> dict[str, str]:
    """Return what each changing step sends, without generated secrets. Wording, waits and checks send nothing."""
    return {
        step.id: _render_request(step) for step in plan if step.intent != "check" and not is_wait_step(step)
    }


def _render_request(step) -> str:
    text = json.dumps(step.settings, default=str, sort_keys=True)
    if step.operation not in ("talos.config", "omni.cluster"):
        return text
    if text not in _RENDERED:
        if step.operation == "talos.config":
            _RENDERED[text] = _GENERATED_VALUE_PATTERN.sub("", render_config(step.settings))
        else:
            patches = [patch for node in step.declaration.config.nodes for patch in read_patch_texts(node)]
            _RENDERED[text] = "".join([render_omni_template(step.settings), *patches])
    return _RENDERED[text]
