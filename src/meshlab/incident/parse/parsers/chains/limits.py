"""Identify the operating system limit behind a blockchain node's error message."""

from __future__ import annotations

_LIMIT_BY_SUBSTRING = (
    ("oo many open files", "open files"),
    ("OpenFileDescriptorLimit", "open files"),
    ("ap the data file", "vm.max_map_count"),
    ("max_map_count", "vm.max_map_count"),
)
"""Error substrings and the limit that each indicates. Some omit their first letter to match either case. The
last two come from the Solana validator, which maps hundreds of thousands of files.

With too many mappings, the kernel reports "Cannot allocate memory" regardless of free memory
(accounts-db/src/append_vec.rs).
"""


def find_exceeded_limit(text: str) -> str:
    """Return the name of the limit in an error message, or an empty string."""
    return next((name for substring, name in _LIMIT_BY_SUBSTRING if substring in text), "")
