"""Identify a blockchain client, such as Geth or Reth, and its version from the name of its container image."""

import re
from collections.abc import Iterable, Sequence
from typing import Protocol

OPEN_TAG = "VERSION"
"""The tag of an image whose release is left open. Analyses assume a current release, and no real node can pull it."""
_VERSION_TAG_PATTERN = re.compile(r"v?(\d+(?:\.\d+)*)")


class _HasImages(Protocol):
    @property
    def images(self) -> tuple[str, ...]: ...


def identify_client[Client: _HasImages](image: str, candidates: Iterable[Client]) -> Client | None:
    """Return the client named in an image path: ``ghcr.io/paradigmxyz/reth:v2.1.0`` is Reth. The longest name wins."""
    segments = _split_image_path(image)
    best_client, best_length = None, 0
    for client in candidates:
        for name in client.images:
            matches = any(segment == name or segment.startswith(f"{name}-") for segment in segments)
            if matches and (best_client is None or len(name) > best_length):
                best_client, best_length = client, len(name)
    return best_client


def identify_program[Client: _HasImages](image: str, candidates: Sequence[Client]) -> Client | None:
    """Like `identify_client`, but the image's own name takes precedence over the rest of its path."""
    _, _, name = image.rpartition("/")
    return identify_client(name.removeprefix("op-"), candidates) or identify_client(image, candidates)


def split_tag(image: str) -> tuple[str, str]:
    """Return an image's name and its tag, which may be empty. The digest is dropped."""
    without_digest, _, _ = image.partition("@")
    parent_path, slash, last_segment = without_digest.rpartition("/")  # A registry's port has a colon too.
    base_name, _, tag = last_segment.partition(":")
    return parent_path + slash + base_name, tag


def split_base_name(image: str) -> tuple[str, str]:
    """Return the last segment of an image's name, and its tag, which may be empty."""
    name, tag = split_tag(image)
    return name.rpartition("/")[2], tag


def _split_image_path(image: str) -> list[str]:
    """Return the segments of an image name, without its registry, tag and digest."""
    name, _ = split_tag(image)
    segments = name.split("/")
    has_registry = len(segments) > 1 and ("." in segments[0] or ":" in segments[0])
    if has_registry:
        del segments[0]
    return [segment.lower() for segment in segments if segment]


def is_open_release(image: str) -> bool:
    """Return whether an image names a client, but leaves its release open."""
    return image.endswith(f":{OPEN_TAG}")


def is_always_pulled(image: str) -> bool:
    """Return whether the default ``imagePullPolicy`` is ``Always``: no digest, and no tag but ``latest``."""
    _, tag = split_tag(image)
    return bool(image) and "@" not in image and tag in ("", "latest")


def parse_image_version(image: str) -> tuple[int, ...]:
    """Return the version in an image tag (``reth:v2.1.0``), or an empty tuple."""
    _, tag = split_tag(image)
    match = _VERSION_TAG_PATTERN.match(tag) or re.search(r"-v(\d+(?:\.\d+)+)", tag)
    return split_version(match[1]) if match else ()


def split_version(text: str) -> tuple[int, ...]:
    """Return the numbers of a dotted version; none for an empty text."""
    return tuple(int(number) for number in text.split(".")) if text else ()
