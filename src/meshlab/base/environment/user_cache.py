"""Locate the per-user cache directory."""

from pathlib import Path


def get_user_cache_dir() -> Path:
    """Return meshlab's folder in the platform's cache directory. It may not exist yet."""
    from platformdirs import user_cache_path

    return user_cache_path("meshlab", appauthor=False)
