"""List the bundled versions that are behind their vendors' git tags.

    python scripts/vendor_tags.py                 read the tags on GitHub
    python scripts/vendor_tags.py --host FOLDER   read the repositories FOLDER/OWNER/NAME

It exits with 1 if a version is behind or a repository cannot be read. A minor release that meshlab has not been
compared with is listed too, but does not fail. A tag does not say which forks it has: read its source for that.
"""

from __future__ import annotations

import argparse
import os
import re
import subprocess
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from meshlab.model.spec import data_file, load
from meshlab.model.tables.versions import load_version_rows
from meshlab.review.compatibility import Version, format_version, parse_image, parse_version

REPOSITORIES = {
    "talos": "siderolabs/talos",
    "kubernetes": "siderolabs/kubelet",  # Talos can run a release only once it has this image.
    "omni": "siderolabs/omni",
    "vault": "hashicorp/vault",
    "openbao": "openbao/openbao",
    "geth": "ethereum/go-ethereum",
    "reth": "paradigmxyz/reth",
    "lighthouse": "sigp/lighthouse",
    "lodestar": "ChainSafe/lodestar",
    "agave": "anza-xyz/agave",
    "java-tron": "tronprotocol/java-tron",
}
DESIGNS = ("hardened.yaml", "reference.yaml", "starter.yaml")
_RELEASE_TAG = re.compile(r"refs/tags/(?:GreatVoyage-)?v(\d+(?:\.\d+){2,3})$", re.MULTILINE)
"""It matches neither a pre-release nor the tag of a Go module, such as ``client/v1.15.2``."""
_TIMEOUT_S = 120


class UnreadableRepository(Exception):
    """The releases of a product are unknown."""


@dataclass(frozen=True)
class Pin:
    """A bundled version. It should be the newest release that starts with the numbers of `series`."""

    product: str
    place: str
    version: Version
    series: Version = ()
    is_required: bool = True

    def find_newer(self, releases: Sequence[Version]) -> Version | None:
        """Return the newest release that is later. The version of a minor release covers its patches."""
        is_minor = len(self.version) == 2
        candidates = (release for release in releases if release[: len(self.series)] == self.series)
        newer = (item for item in candidates if (item[:2] if is_minor else item) > self.version)
        return max(newer, default=None)


def iter_pins() -> Iterator[Pin]:
    """Yield the versions of the table, and the designs' images of Vault. A test ties the other images to the table."""
    newest_minors: dict[str, Version] = {}
    for row in load_version_rows():
        product, highest = row["needs"], parse_version(row["highest"])
        if row["what"] == "latest":
            yield Pin(product, "the `latest` row", parse_version(row["lowest"]))
        elif row["what"] == "published":
            yield Pin(product, f"the `published` row of {row['version']}", highest, series=highest[:2])
            newest_minors[product] = max(newest_minors.get(product, ()), highest[:2])
        elif row["what"] == "meshlab":
            yield Pin(product, "the `meshlab` row", highest, is_required=False)
    for product, minor in newest_minors.items():
        yield Pin(product, "the last `published` row", minor)
    for design in DESIGNS:
        for workload in load(data_file(design)).workloads:
            if workload.role == "vault":
                product, version = parse_image(workload.image)
                yield Pin(product, f"data/{design}", version)


def read_releases(host: str, product: str) -> list[Version]:
    if product not in REPOSITORIES:
        raise UnreadableRepository("add its repository to REPOSITORIES")
    url = f"{host}/{REPOSITORIES[product]}"
    try:
        result = subprocess.run(
            ["git", "ls-remote", "--tags", "--refs", "--", url],
            capture_output=True,
            text=True,
            timeout=_TIMEOUT_S,
            check=True,
            env=os.environ | {"GIT_TERMINAL_PROMPT": "0"},
        )
    except (OSError, subprocess.SubprocessError) as error:
        raise UnreadableRepository(f"cannot read {url}: {error}") from None
    if not (tags := _RELEASE_TAG.findall(result.stdout)):
        raise UnreadableRepository(f"{url} has no tag of a release")
    return [parse_version(tag) for tag in tags]


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--host", default="https://github.com", help="a URL or a folder")
    host = parser.parse_args(arguments).host
    pins = list(iter_pins())
    is_current = True
    for product in dict.fromkeys(pin.product for pin in pins):
        try:
            releases = read_releases(host, product)
        except UnreadableRepository as error:
            print(f"unknown: {product}: {error}")
            is_current = False
            continue
        for pin in (pin for pin in pins if pin.product == product):
            if newer := pin.find_newer(releases):
                status = "behind" if pin.is_required else "untested"
                found = f"{pin.place} has {format_version(pin.version)}"
                print(f"{status}: {product} {format_version(newer)} is tagged, but {found}")
                is_current &= not pin.is_required
    if is_current:
        print("No version is behind.")
    return 0 if is_current else 1


if __name__ == "__main__":
    sys.exit(main())
