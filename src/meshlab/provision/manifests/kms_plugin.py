"""OpenBao's AWS KMS plugin, which provides the ``awskms`` seal since OpenBao 2.7.

The plugin is cached on the pod's data volume. It runs from a copy in an emptyDir, because Talos 1.14 mounts user
volumes ``noexec``.
"""

from typing import Any

from meshlab.model.components import Workload
from meshlab.model.components.settings import Versions
from meshlab.review.compatibility import lacks_kms_seal

IMAGE = (
    "ghcr.io/openbao/openbao-plugin-kms-aws:v0.1.0"
    "@sha256:fe9fb94872048c9474156c044ea8852bb5c2e968fc9304a3725e4d434b488541"
)
"""The index for all architectures. docs/reference/auto-unseal.md gives the source of the digest."""
_CACHE_DIRECTORY = "/vault/data/plugins"
_RUN_DIRECTORY = "/tmp/plugins"


def select_image(versions: Versions, workload: Workload, *, migrates_from_kms: bool = False) -> str:
    """Return the plugin image that a workload's pods need; empty if they need none."""
    uses_kms = workload.seal == "awskms" or migrates_from_kms
    needs_plugin = uses_kms and lacks_kms_seal(workload.image)
    return dict(versions.images).get("kms-plugin", IMAGE) if needs_plugin else ""


def render_config(image: str) -> str:
    """Return the HCL that loads the plugin. The server downloads it only if it finds no copy."""
    return f"""
plugin_directory     = "{_RUN_DIRECTORY}"
plugin_auto_download = true

plugin "kms" "awskms" {{
  image = "{image}"
}}
"""


def build_init_container(server: dict[str, Any]) -> dict[str, Any]:
    """Return the init container that fills the cache if needed, and copies it for the `server` container."""
    programs, checksums = f"{_CACHE_DIRECTORY}/kms-*", f"{_CACHE_DIRECTORY}/checksums"
    commands = (
        # OpenBao 2.7.2 checks the digest only when it downloads, and would keep a file that a power loss truncated.
        f"(sha256sum -c {checksums} 2>/dev/null || rm -rf {_CACHE_DIRECTORY})",
        f"mkdir -p {_CACHE_DIRECTORY} {_RUN_DIRECTORY}",
        f"bao plugin init -config=/vault/config/vault.hcl -directory={_CACHE_DIRECTORY}",
        f"sha256sum {programs} >{checksums}",
        f"sync {programs} {checksums}",
        f"cp -Rf {_CACHE_DIRECTORY}/. {_RUN_DIRECTORY}",
    )
    return {
        "name": "kms-plugin",
        "command": ["sh", "-c", " && ".join(commands)],
        **{key: server[key] for key in ("image", "env", "resources", "volumeMounts", "securityContext")},
    }
