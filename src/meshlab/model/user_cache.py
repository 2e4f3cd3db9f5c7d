"""Locate the per-user cache directory."""

from __future__ import annotations

import os
from pathlib import Path


def get_user_cache_dir() -> Path:
    """Return meshlab's cache directory (XDG Base Directory Specification). It may not exist yet."""
    cache_home = os.environ.get("XDG_CACHE_HOME")
    return (Path(cache_home) if cache_home else Path.home() / ".cache") / "meshlab"
