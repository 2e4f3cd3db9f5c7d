"""Locate the per-user cache directory."""

from __future__ import annotations

import os
from pathlib import Path


def get_user_cache_dir() -> Path:
    """Return meshlab's folder in the platform's cache directory. It may not exist yet.

    Earlier releases used ``~/.cache/meshlab`` on every platform. If that exists, it stays in use.
    """
    from platformdirs import user_cache_path

    earlier = Path.home() / ".cache" / "meshlab"
    if not os.environ.get("XDG_CACHE_HOME") and os.path.isdir(earlier):  # noqa: PTH112 - never raises
        return earlier
    return user_cache_path("meshlab", appauthor=False)
