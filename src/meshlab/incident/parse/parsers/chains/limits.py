"""Limits of the system that a chain node runs into, by the words in which it fails."""

from __future__ import annotations

_LIMITS = (
    ("oo many open files", "open files"),
    ("OpenFileDescriptorLimit", "open files"),
    ("ap the data file", "vm.max_map_count"),
    ("max_map_count", "vm.max_map_count"),
)
"""The last two are of Solana's validator, which maps hundreds of thousands of files (accounts-db/src/append_vec.rs):
the kernel answers "Cannot allocate memory" where a process has too many maps, however much memory is free."""


def limit(text: str) -> str:
    """Gives the limit that an error is about; nothing where it is about none."""
    return next((name for part, name in _LIMITS if part in text), "")
