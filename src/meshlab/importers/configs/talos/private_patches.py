"""Decide whether an imported patch may contain secrets, and so must stay out of the text of the spec."""

import re
from collections.abc import Callable
from typing import Any

from meshlab.base.masking.text import mask_text
from meshlab.base.masking.vocabulary import CREDENTIAL_WORD_PATTERN

_CONTENT_KEYS = ("content", "contents", "manifest")
_FREE_TEXT_KEYS = (*_CONTENT_KEYS, "environment", "env", "variables")
_SETTINGS_FILE_PATTERN = re.compile(r"/(?:etc|var)/cri/conf\.d/.*|.*/(?:nfsmount|lvm|multipath)\.conf")
_REFERENCE_PATTERN = re.compile(r"\s*(?:@\S+|\$\{env:\w+\})?\s*")
_VARIABLE_PATTERN = re.compile(r"\$\{?(\w+)")


def may_contain_secrets(value: Any) -> bool:
    """Return whether the masking patterns find a secret, or the patch embeds a file that may hold one."""
    if isinstance(value, dict):
        return _embeds_private_file(value) or may_contain_secrets(list(value.values()))
    if isinstance(value, list):
        return any(map(may_contain_secrets, value))
    return isinstance(value, str) and mask_text(value) != value


def _embeds_private_file(entry: dict[str, Any]) -> bool:
    """A file can be a bare password, so only manifests and well-known settings files can be public."""
    content = next((str(entry[key]) for key in _CONTENT_KEYS if key in entry), "")
    if _REFERENCE_PATTERN.fullmatch(content):
        return False
    is_known = "apiVersion" in content or _SETTINGS_FILE_PATTERN.fullmatch(str(entry.get("path")))
    return not is_known or bool(CREDENTIAL_WORD_PATTERN.search(content))


def expands_secrets(value: Any, substitute: Callable[[Any], Any], is_free_text: bool = False) -> bool:
    """Return whether `substitute` fills in a variable that is named like a credential, or is used in free text."""
    if isinstance(value, dict):
        return any(
            expands_secrets(child, substitute, is_free_text or key in _FREE_TEXT_KEYS)
            for key, child in value.items()
        )
    if isinstance(value, list):
        return any(expands_secrets(item, substitute, is_free_text) for item in value)
    return any(
        substitute(f"${name}") not in (f"${name}", f"${{env:{name}}}")
        for name in _VARIABLE_PATTERN.findall(str(value))
        if is_free_text or CREDENTIAL_WORD_PATTERN.search(name)
    )
