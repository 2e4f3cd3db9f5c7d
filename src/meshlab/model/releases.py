"""The releases that a spec gets where it names none. They come from the bundled version tables.

The user's `facts` do not change them, so that one spec gives the same plan wherever this meshlab reads it.
"""

from functools import cache

from meshlab.base.environment.package_data import read_bundled_rows

_DEFAULT_MINORS = {"talos": "1.14", "kubernetes": "1.36"}
"""Talos 1.14 is the first that fits the pod MTU to KubeSpan. A spec that names only Talos 1.13 can use 1.36 too."""


@cache
def get_default_version(product: str) -> str:
    """Return the version of ``talos`` or ``kubernetes`` for a new cluster: the latest patch of its default minor."""
    key = ("published", _DEFAULT_MINORS[product], product)
    rows = read_bundled_rows("versions.csv")
    return next(f"v{row['highest']}" for row in rows if (row["what"], row["version"], row["needs"]) == key)


def get_latest_release(role: str, client: str) -> str:
    """Return the latest release of a chain's client, without the prefix of its tag."""
    rows = read_bundled_rows(f"chains/{role}/versions.csv")
    return next(row["lowest"] for row in rows if (row["what"], row["needs"]) == ("latest", client))
