"""Recognize the errors of the operating system and of databases in a blockchain node's messages."""

from meshlab.incident.parse.parsers.classifier import MessageClassifier
from meshlab.incident.parse.patterns import lazy_regex

SYSTEM_ERRORS = MessageClassifier("chains.errors")
_OPEN_FILES_PATTERN = lazy_regex(r"\b(?:[Tt]oo many open files|OpenFileDescriptorLimit)\b")
_MAPPINGS_PATTERN = lazy_regex(r"\b(?:[Mm]ap the data file|max_map_count)\b")
"""With too many mappings, Agave gets "Cannot allocate memory" regardless of free memory (append_vec.rs)."""


def find_exceeded_limit(text: str) -> str:
    """Return the name of the limit in an error message, or an empty string."""
    if _OPEN_FILES_PATTERN.search(text):
        return "open files"
    return "vm.max_map_count" if _MAPPINGS_PATTERN.search(text) else ""
