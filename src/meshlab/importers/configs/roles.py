"""Determine a machine's role from its tags or names."""

import re
from collections.abc import Mapping
from typing import Any

from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_string, as_strings

EACH_VALUE_KEY = "each.value"
"""The pseudo-attribute for the ``for_each`` entry of a Terraform resource or of its module."""
ROLE_KEY = re.compile(r"(?:.*[-_/:.])?(?:(?:node|machine)?(?:role|type))", re.IGNORECASE)
_ROLES = {"control-plane": r"control[-_ ]?planes?|masters?|cp|ctrl", "worker": r"workers?"}


def _compile_word_pattern(pattern: str) -> re.Pattern[str]:
    return re.compile(rf"(?:^|[-_ .])(?:{pattern})(?:[-_ .\d]|$)", re.IGNORECASE)


_ROLE_NAME_PATTERNS = (
    ("control-plane", re.compile(r"control[-_ ]?plane", re.IGNORECASE)),
    ("control-plane", _compile_word_pattern("masters?|cpn?|ctrl|ctl")),
    ("worker", _compile_word_pattern("workers?")),
    ("control-plane", _compile_word_pattern("control(?:lers?)?|servers?")),
    ("worker", _compile_word_pattern("work|wr?k|wkr|agents?|nodes?|compute")),
)
"""Patterns for the machine names that suggest each role, with the unambiguous ones first."""
_NON_CLUSTER_NAME_PATTERN = _compile_word_pattern(
    r"bastion|jump(?:box|host)?|mg[mn]t|management|nat|vpn|runner|jenkins|gitlab|(?:ha)?proxy|lb|load[-_ ]?balancer"
    r"|nfs|db|database|monitoring|ansible|sonar\w*|nexus"
)


def parse_role(word: str) -> str:
    """Return the role that a tag or cell spells out, or an empty string."""
    return next((role for role, pattern in _ROLES.items() if re.fullmatch(pattern, word, re.IGNORECASE)), "")


def role_by_tags(values: Mapping[str, Any]) -> str:
    """Return the role in the tags or labels of a Terraform resource, or an empty string."""
    pairs = (
        as_mapping(values.get(EACH_VALUE_KEY))
        | as_mapping(values.get("labels"))
        | as_mapping(values.get("tags"))
    )
    pairs |= {as_string(tag.get("key")): tag.get("value") for tag in as_mappings(values.get("tag"))}
    words = [as_string(value) for key, value in pairs.items() if ROLE_KEY.fullmatch(key)]
    words += [
        *as_strings(values.get("tags")),
        *re.split(r"[;, ]", as_string(values.get("tags"))),
    ]
    return min(filter(None, map(parse_role, words)), default="")  # "control-plane" wins over "worker".


def role_by_names(*names: str) -> tuple[dict[str, Any], tuple[str, ...]]:
    """Return the role that one of a machine's names suggests, as a field and a note that it is a guess."""
    for role, pattern in _ROLE_NAME_PATTERNS:
        if any(map(pattern.search, names)):
            return {"role": role}, (f"role: inferred {role} from the name",)
    return {}, ()


def is_outside_cluster(*names: str) -> bool:
    """Return whether the names suggest a machine outside the cluster: ``worker-lb``, but not ``worker-db-1``."""
    pool_name_pattern = _compile_word_pattern(r"db|database|monitoring|mg[mn]t|management|runner")
    # Only the first three patterns are unambiguous.
    is_node = any(pattern.search(name) for _, pattern in _ROLE_NAME_PATTERNS[:3] for name in names)
    return any(
        _NON_CLUSTER_NAME_PATTERN.search(pool_name_pattern.sub("-", name) if is_node else name)
        for name in names
    )
