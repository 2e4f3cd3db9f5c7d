"""A bundled design at versions that stay the same, for tests that upgrade or downgrade it."""

from __future__ import annotations

import re

from meshlab.model.spec import data_file

_VERSIONS = {"talos: v": "1.14.7", "kubernetes: v": "1.36.3", "hashicorp/vault:": "2.0.4"}


def read_with_fixed_versions(name: str) -> str:
    """Return the text of a bundled spec with Talos 1.14.7, Kubernetes 1.36.3 and Vault 2.0.4."""
    text = data_file(name).read_text(encoding="utf-8")
    for prefix, version in _VERSIONS.items():
        text = re.sub(rf"{prefix}[\d.]+", prefix + version, text)
    return text
