"""Apply a machine's patches to its generated config when the plan is made, so that errors cite a file and line."""

import re
from collections.abc import Sequence
from functools import cache
from typing import NamedTuple

from meshlab.live.secret import Secret
from meshlab.live.talos.config_layout.key_paths import read_path
from meshlab.live.talos.config_schema.documents import OMNI_KINDS, split_v1alpha1
from meshlab.live.talos.config_schema.minors import get_nearest_minor
from meshlab.live.talos.config_schema.validation import ConfigError, is_known_kind
from meshlab.live.talos.machine_config import build_documents, build_patch_base, validate_known_documents
from meshlab.live.talos.patch import Document, KeyPath, PatchError, apply_patch_document
from meshlab.live.talos.pki import create_ca
from meshlab.live.talos.secrets_bundle import SecretsBundle
from meshlab.live.talos.settings import ClusterSettings, NodeSettings
from meshlab.model.spec.patch_reading import Patch

_PATH_PATTERN = re.compile(r"\b(?:machine|cluster|[A-Z]\w+Config)((?:\.[\w-]+|\[\d+\])*)")


class _PatchDocument(NamedTuple):
    patch: Patch
    position: int
    document: Document


@cache
def build_placeholder_bundle() -> SecretsBundle:
    """Return keys that only pass validation. A real bundle takes a second to generate, and may not exist yet."""
    authority = create_ca("ed25519", organization="placeholder")
    key = Secret("A" * 43 + "=")
    token = Secret("aaaaaa." + "a" * 16)
    return SecretsBundle(
        cluster_id=key.reveal(),
        cluster_secret=key,
        machine_token=token,
        bootstrap_token=token,
        secretbox_secret=key,
        etcd=authority,
        kubernetes=authority,
        aggregator=authority,
        os=authority,
        service_account_key=authority.key,
    )


def _build_omni_base(cluster: ClusterSettings, node: NodeSettings, *, is_encrypted: bool) -> list[Document]:
    """Return the config that Omni generates, with meshlab's own patches (Omni b1ea5df2, ``machineconfig.go``)."""
    documents = build_documents(build_placeholder_bundle(), cluster, node)
    if is_encrypted:
        encryption = {"provider": "luks2", "keys": [{"slot": 0, "kms": {"endpoint": "https://omni.invalid"}}]}
        documents[0]["machine"]["systemDiskEncryption"] = {"state": encryption, "ephemeral": encryption}
    if not get_nearest_minor(cluster.initial_talos_version).generates_kubernetes_documents:
        return documents
    del documents[0]["machine"]["install"]
    return split_v1alpha1(documents, OMNI_KINDS)


def validate_patches(
    patches: Sequence[Patch], cluster: ClusterSettings, node: NodeSettings, *, omni_encrypts: bool = False
) -> None:
    """Raise `InputError` if Talos would reject a patch, or the config that results.

    If the cluster has an `initial_talos_version`, Omni generates the config, and may encrypt the system disk.
    """
    steps = [
        _PatchDocument(patch, index, document)
        for patch in patches
        for index, document in enumerate(patch.documents)
        if document
    ]
    if cluster.initial_talos_version:
        documents = _build_omni_base(cluster, node, is_encrypted=omni_encrypts)
    else:
        documents = build_patch_base(
            build_placeholder_bundle(), cluster, node, [step.document for step in steps]
        )
    versions = [documents]  # The config before each step, and then the final one.
    for patch, index, document in steps:
        try:
            versions.append(apply_patch_document(versions[-1], document))
        except PatchError as error:
            starts_with_kind = error.path[:1] == (document.get("kind"),)
            path = error.path[1:] if starts_with_kind else error.path
            raise patch.make_error(index, path, f"{node.hostname}: {error}") from None
    problems = _find_problems(versions[-1], cluster)
    if not problems:
        return
    # A later patch may complete an earlier one, so blame the patch since which the problem has existed.
    for (patch, index, _), before in zip(reversed(steps), reversed(versions[:-1]), strict=True):
        if problems[0] not in _find_problems(before, cluster):
            message = f"the config of {node.hostname} would be invalid: {'; '.join(problems)}"
            is_incomplete = problems[0].startswith("machine.install.disk:") and cluster.initial_talos_version
            hint = "remove machine.install: Omni installs Talos" if is_incomplete else ""
            raise patch.make_error(index, _parse_path(problems[0]), message, hint)
    raise ConfigError(problems)


def list_unknown_kinds(documents: Sequence[Document]) -> list[str]:
    """Return the kinds of those documents that meshlab passes to Talos unchecked."""
    return sorted(
        {
            str(document["kind"])
            for document in documents
            if "kind" in document and not is_known_kind(document["kind"])
        }
    )


def _find_problems(documents: Sequence[Document], cluster: ClusterSettings) -> list[str]:
    installs = not cluster.initial_talos_version or read_path(documents[0], "machine.install") is not None
    try:
        validate_known_documents(documents, cluster.talos_version, installs=installs)
    except ConfigError as error:
        return error.problems
    return []


def _parse_path(problem: str) -> KeyPath:
    """Return the path within its document of the first setting that a validation message names."""
    match = _PATH_PATTERN.search(problem)
    if match is None:
        return ()
    whole_path, path_after_root = match[0], match[1]
    starts_with_kind = whole_path[
        0
    ].isupper()  # A kind is not a key of its document, unlike `machine` and `cluster`.
    keys = re.findall(r"[\w-]+", path_after_root if starts_with_kind else whole_path)
    return tuple(int(key) if key.isdecimal() else key for key in keys)
