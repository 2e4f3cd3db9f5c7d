"""Decide whether a Vault image may open the data that another image wrote.

OpenBao does not support an older version on newer data (https://openbao.org/docs/upgrading/), and guarantees no
storage compatibility with HashiCorp Vault.
"""

from collections.abc import Collection, Iterable
from typing import NamedTuple

from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.systems.kubernetes.pod_failures import Pod
from meshlab.review.compatibility import Version, parse_image, parse_version


class ServerImage(NamedTuple):
    """The image of a Vault server, with its product and version. An unknown version is ()."""

    reference: str
    product: str
    version: Version

    @classmethod
    def from_pod(cls, pod: Pod) -> ServerImage:
        """Read a pod or a pod template. A mirror may rename the image, so the command identifies the product."""
        containers = pod["spec"]["containers"]
        server = next((item for item in containers if item["name"] == "vault"), containers[0])
        is_openbao = "bao server" in " ".join(server.get("command", ()))
        labels = pod["metadata"].get("labels", {})
        reported = parse_version(labels.get("openbao-version") or labels.get("vault-version", ""))
        version = max(parse_image(server["image"])[1], reported, key=len)
        return cls(server["image"], "OpenBao" if is_openbao else "HashiCorp Vault", version)


def is_server_running(pod: Pod) -> bool:
    statuses = pod.get("status", {}).get("containerStatuses") or ()
    return any("running" in status.get("state", {}) for status in statuses)


def list_images_on_data(pods: Collection[Pod]) -> set[ServerImage]:
    """Return the images that may have written to the data.

    An image that could not be pulled, or that exits while other servers run, can thus be taken back.
    """
    writers = list(filter(is_server_running, pods)) or filter(_has_server_exited, pods)
    return set(map(ServerImage.from_pod, writers))


def _has_server_exited(pod: Pod) -> bool:
    statuses = pod.get("status", {}).get("containerStatuses") or ()
    return any("terminated" in status.get(key, {}) for status in statuses for key in ("state", "lastState"))


def require_compatible_image(desired: ServerImage, on_data: Iterable[ServerImage]) -> None:
    """Raise `CannotPlan` for a downgrade or a change of product."""
    for current in sorted(on_data, key=lambda image: (image.version, image.reference), reverse=True):
        if current.product != desired.product:
            raise CannotPlan(
                f"cannot change Vault from {current.product} to {desired.product} on existing data: set `image` back"
                f" to {current.reference}. To change the product, deploy a new Vault and copy the secrets to it"
            )
        # A tag such as 2.7 stands for its latest patch.
        if desired.version < current.version[: len(desired.version)]:
            raise CannotPlan(
                f"cannot downgrade Vault to {desired.reference} on existing data: set `image` to {current.reference}"
                " or later. An older version needs an empty Vault and a snapshot that this older version took"
            )
