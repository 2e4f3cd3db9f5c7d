"""Registry credentials as Omni config patches, kept out of the cluster template so that exports hold no secret."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace

from meshlab.live.omni import machine_labels
from meshlab.live.omni.template import DesiredResource
from meshlab.live.registry_auth import render_auth_documents
from meshlab.provision.systems.context import OperationContext

_SUFFIX = "-registries"


def build_patches(
    context: OperationContext, hosts: Collection[str], machines: Iterable[str]
) -> list[DesiredResource]:
    """Return a patch with the target's logins of these registries for each machine UUID; none without logins."""
    documents = render_auth_documents(context.target.registry_auth_file, hosts)
    machine_patches = (
        machine_labels.build_patch(context.cluster, uuid, documents.reveal())
        for uuid in machines
        if documents
    )
    return [replace(patch, id=patch.id + _SUFFIX) for patch in machine_patches]
