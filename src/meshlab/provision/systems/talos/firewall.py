"""The documents of the Talos ingress firewall that a plan adds to a machine's config."""

from meshlab.live.talos.patch import Document
from meshlab.model import Machine
from meshlab.model.firewall.talos import generate_documents
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.systems.ingress import require_known_apis
from meshlab.provision.systems.talos.patches.resolution import list_patch_documents


def build_firewall_documents(builder: PlanBuilder, machine: Machine) -> list[Document]:
    """Return a machine's firewall; nothing on EC2, which has a security group."""
    require_known_apis(builder.topology, machine)
    if machine in builder.cloud_machines:
        return []
    return generate_documents(builder.topology, machine, list_patch_documents(builder, machine))
