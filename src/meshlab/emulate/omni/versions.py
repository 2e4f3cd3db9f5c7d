"""The Talos and Kubernetes versions that Omni offers, and the allowed upgrade paths."""

from collections.abc import Iterator

from meshlab.emulate.cosi.store import ResourceStore
from meshlab.emulate.image_catalog import list_releases
from meshlab.live.omni import resources as types
from meshlab.live.talos.config_schema.minors import MINORS, explain_version_mismatch
from meshlab.model.components.settings import Versions
from meshlab.review.compatibility import Version, format_version, load_compatibility_ranges, parse_version

DEFAULT_OMNI_VERSION = "v1.10.4"


def select_omni_version(versions: Versions) -> str:
    """Return the Omni release to emulate: the spec's, or else the oldest that offers the spec's Talos version."""
    if versions.omni:
        return versions.omni
    required = _find_minimum_omni(versions.talos)
    if required <= parse_version(DEFAULT_OMNI_VERSION):
        return DEFAULT_OMNI_VERSION
    return f"v{format_version((*required, 0)[:3])}"


def read_release(store: ResourceStore) -> Version:
    """Return the Omni release that is being emulated."""
    return parse_version(store.specs(types.SYS_VERSION)["current"].backend_version)


def iter_supported_versions(omni_version: str = DEFAULT_OMNI_VERSION) -> Iterator[tuple[str, list[str]]]:
    """Yield each Talos version that an Omni release offers, such as ``1.13.9``, with its Kubernetes versions."""
    kubernetes = list_releases("kubernetes")
    for talos in list_releases("talos"):
        if parse_version(talos) >= min(MINORS) and _find_minimum_omni(talos) <= parse_version(omni_version):
            yield talos, [version for version in kubernetes if not explain_version_mismatch(talos, version)]


def _find_minimum_omni(talos: str) -> Version:
    rows = (row for row in load_compatibility_ranges() if (row.subject, row.dependency) == ("talos", "omni"))
    return max((row.lowest for row in rows if row.version <= parse_version(talos)), default=())


def is_supported_upgrade(from_version: str, to_version: str) -> bool:
    """Return whether a Kubernetes version change stays on the same minor release or moves to the next.

    (siderolabs/go-kubernetes v0.2.41 ``kubernetes/upgrade/path.go``)
    """
    current_minor = parse_version(from_version)[:2]
    target_minor = parse_version(to_version)[:2]
    return target_minor in (current_minor, (current_minor[0], current_minor[1] + 1))
