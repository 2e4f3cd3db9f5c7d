"""The component images of a plan, and config changes that would upgrade Kubernetes during a plain apply."""

from collections.abc import Iterable, Iterator, Mapping
from itertools import product

from meshlab.live.talos.config_layout.folding import find_document_key
from meshlab.live.talos.config_schema.images import KUBERNETES_IMAGES
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.review.compatibility import parse_version

KUBERNETES_IMAGE_PATHS = frozenset(image.path for image in KUBERNETES_IMAGES.values())
"""Config paths that set the Kubernetes version. `install.image` is omitted: it only affects the next installation."""
_POD_IMAGES = ("probe", "kms-plugin", "initial-data", "backup", "talosctl")


def select_config_images(builder: PlanBuilder) -> dict[str, str]:
    """Return the entries of `versions.images` that belong in machine configs.

    Raises
    ------
    CannotPlan
        Omni manages the cluster, and would replace a Kubernetes image with its own at the next upgrade.
    """
    images = {name: image for name, image in builder.topology.versions.images if name not in _POD_IMAGES}
    if builder.mode == "omni" and (managed := [name for name in images if name in KUBERNETES_IMAGES]):
        raise CannotPlan(
            f"versions.images: Omni chooses the image of {', '.join(managed)}. To pull it from your own registry,"
            " add a RegistryMirrorConfig document to `patches`"
        )
    return images


def describe_implicit_upgrades(edits: Iterable[FieldDiff]) -> Iterator[str]:
    """Yield an error message for each Kubernetes version change among the config diffs."""
    edits = list(edits)
    tag_pairs: set[tuple[str, str]] = set()
    for path in KUBERNETES_IMAGE_PATHS:
        live_tags = _find_tags(path, [(edit.path, edit.current) for edit in edits])
        desired_tags = _find_tags(path, [(edit.path, edit.desired) for edit in edits])
        tag_pairs.update(product(live_tags, desired_tags or {"no version"}))
    for live, desired in sorted(tag_pairs):
        if live != desired:
            advice = explain_unsupported_path(live, desired) or (
                "applying it would upgrade all nodes at once. Run `meshlab apply --upgrade kubernetes` first, or set"
                f" {live} in the spec"
            )
            yield f"the node runs Kubernetes {live}, but the spec has {desired}; {advice}"


def _find_tags(image_path: str, values: Iterable[tuple[str, object]]) -> set[str]:
    """Return the tags of one image. A patch can move it between the main document and one of Talos 1.14."""
    kind, key = find_document_key(image_path) or ("", "")
    images = []
    for path, value in values:
        if path in (image_path, f"{kind}:{key}"):
            images.append(value)
        elif path == f"document {kind}" and isinstance(value, Mapping):
            images.append(value.get(key))
    return {_get_tag(image) for image in images if image is not None}


def explain_unsupported_path(running: str, desired: str) -> str:
    """Return why no upgrade leads from one version to another, and what to do; empty if one may."""
    current, goal = parse_version(running), parse_version(desired)
    if min(len(current), len(goal)) < 2:  # An image's tag need not be a version.
        return ""
    if current > goal:
        return f"downgrades are not supported, as older releases may not read newer data. Set {running} in the spec"
    if current[0] != goal[0] or goal[1] > current[1] + 1:
        return f"upgrades cannot skip a minor release. Upgrade to the latest {current[0]}.{current[1] + 1} patch first"
    return ""


def _get_tag(image: object) -> str:
    without_digest, _, _ = str(image).partition("@")
    _, _, tag = without_digest.rpartition(":")
    return tag
