"""Pass patches from a plan to its run without writing them into the plan, because they can contain secrets.

A step names each patch by a digest, which binds the approval to its content. The text travels in memory, and then in
the encrypted secret store.
"""

import hashlib
import json
import re
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Self

from meshlab.base.messages.sanitize import join_truncated
from meshlab.live import yaml_text
from meshlab.live.secret import MASK, Secret
from meshlab.live.talos.config_secrets import mask_secrets
from meshlab.live.talos.patch import Document, parse_documents
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.machine_settings import (
    PatchReference,
    PlannedNode,
)
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.step import Step
from meshlab.provision.state.secret_store import SecretStore

REDACTED = "REDACTED"
REDACTED_PATCH_HEADER = (
    f"# Values that could be secret read {REDACTED}. Restore them from your patches before use.\n"
)
_STORE_ENTRY = ".talos-patches"
_MIN_SECRET_CHARS = 4
_TRUNCATED_VALUE_PATTERN = re.compile(r"`[^`]*\.\.\.`")
"""Go's YAML decoder quotes the first characters of a value that has the wrong type."""
_MISSING_MESSAGE = "{} is not stored with this plan, because it can contain secrets: plan again from the spec"


class PatchDigest(str):
    """The digest of a patch. It carries the `text` until the plan is serialized."""

    text: Secret[str]

    @classmethod
    def compute(cls, text: str, cluster: str) -> Self:
        """Derive the digest with scrypt, so that guessing a password from a saved plan is slow."""
        key = hashlib.scrypt(text.encode(), salt=cluster.encode(), n=2**12, r=8, p=1, dklen=16)
        digest = cls(key.hex())
        digest.text = Secret(text, name="config patch")
        return digest


def iter_nodes(steps: Iterable[Step]) -> Iterator[PlannedNode]:
    """Yield the settings of each machine that the steps configure."""
    for step in steps:
        yield from step.declaration.config.nodes


def iter_references(steps: Iterable[Step]) -> Iterator[PatchReference]:
    """Yield each patch that the steps apply, once for each machine."""
    for node in iter_nodes(steps):
        yield from node.patches


def list_node_documents(nodes: Iterable[PlannedNode]) -> list[Document]:
    """Return the documents of the nodes' patches, with their secrets. A plan that was loaded from a file has none."""
    digests = dict.fromkeys(reference.digest for node in nodes for reference in node.patches)
    texts = (digest.text.reveal() for digest in digests if isinstance(digest, PatchDigest))
    return [document for text in texts for document in parse_documents(text)]


def list_planned_documents(steps: Iterable[Step]) -> list[Document]:
    """Return the documents of all patches that the steps apply; see `list_node_documents`."""
    return list_node_documents(iter_nodes(steps))


def has_patch_texts(node: PlannedNode) -> bool:
    """Return whether the texts of a node's patches are in memory. A plan that was loaded from a file lacks them."""
    return all(isinstance(reference.digest, PatchDigest) for reference in node.patches)


def store_patches(steps: Iterable[Step], store: SecretStore) -> None:
    """Store the patches of a run that is starting, in place of those of the previous run.

    Raises
    ------
    CannotPlan
        The plan was loaded from a file, and so lacks the text of a patch.
    """
    stored = _read_stored_texts(store)
    texts = {}
    for reference in iter_references(steps):
        digest = reference.digest
        if not isinstance(digest, PatchDigest) and digest not in stored:
            raise CannotPlan(_MISSING_MESSAGE.format(reference.source))
        texts[str(digest)] = digest.text.reveal() if isinstance(digest, PatchDigest) else stored[digest]
    if texts != stored:
        store.update({_STORE_ENTRY: Secret(zlib.compress(json.dumps(texts).encode())) if texts else None})


def read_patch_texts(node: PlannedNode, store: SecretStore | None = None) -> list[str]:
    """Return the patches in a node's settings, in order and with their secrets."""
    stored = {} if has_patch_texts(node) or store is None else _read_stored_texts(store)
    texts = []
    for reference in node.patches:
        digest = reference.digest
        if not isinstance(digest, PatchDigest) and digest not in stored:
            raise StepFailed(_MISSING_MESSAGE.format(reference.source), "needs-you")
        texts.append(digest.text.reveal() if isinstance(digest, PatchDigest) else stored[digest])
    return texts


def read_redacted_patches(node: PlannedNode) -> list[str]:
    """Return a node's patches with a placeholder for every value that is not known to be public."""
    if not has_patch_texts(node):
        return [
            yaml_text.dump({"patch": reference.source, "content": REDACTED}) for reference in node.patches
        ]
    return [replace_hidden_values(text, lambda path, value: REDACTED) for text in read_patch_texts(node)]


def describe_redacted_files(files: Mapping[str, str]) -> list[str]:
    """Return a warning if any of these exported files has a placeholder; otherwise nothing."""
    names = [name for name, text in files.items() if REDACTED in text.partition(REDACTED_PATCH_HEADER)[2]]
    if not names:
        return []
    return [
        f"values that could be secret read {REDACTED} in {join_truncated(names, 3)}. Restore them in a copy outside"
        " Git, and give the machines that copy"
    ]


def replace_hidden_values(patch: str, replace: Callable[[str, Any], Any]) -> str:
    """Return a patch with `replace(path, value)` in place of every value that is not known to be public."""
    documents = [
        mask_secrets(document, str(document.get("kind", "")), replace) for document in parse_documents(patch)
    ]
    return yaml_text.dump_all(documents)


def hide_patch_secrets(message: str, store: SecretStore) -> str:
    """Mask the secrets of the latest run's patches in an error from Talos or Omni, which can quote a config."""
    values: set[str] = set()
    for text in _read_stored_texts(store).values():
        for document in parse_documents(text):
            mask_secrets(document, str(document.get("kind", "")), lambda path, value: values.add(str(value)))
    lines = {line.strip() for value in values for line in value.splitlines()}
    for line in sorted((line for line in lines if len(line) >= _MIN_SECRET_CHARS), key=len, reverse=True):
        message = message.replace(line, MASK)
    return _TRUNCATED_VALUE_PATTERN.sub(MASK, message) if values else message


@contextmanager
def hide_secrets_in_failures(store: SecretStore) -> Iterator[None]:
    """Apply `hide_patch_secrets` to the message of a `StepFailed`."""
    try:
        yield
    except StepFailed as error:
        error.args = (hide_patch_secrets(str(error), store),)
        raise error from None


def _read_stored_texts(store: SecretStore) -> dict[str, str]:
    entry = store.get(_STORE_ENTRY)
    return json.loads(zlib.decompress(entry.reveal())) if entry else {}
