"""Read settings from a machine config, regardless of which document defines them."""

import base64
from collections.abc import Mapping
from typing import Any, Literal

from meshlab.live.secret import Secret
from meshlab.live.talos.config_layout.folding import fold_documents
from meshlab.live.talos.config_layout.key_paths import read_path
from meshlab.live.talos.pki import CertificateAndKey


class ConfigView:
    """Accessors for the documents of a machine config. The repr omits their content."""

    def __init__(self, documents: list[Mapping[str, Any]]) -> None:
        documents = fold_documents(documents)
        self._documents = documents
        # The v1alpha1 document, with the settings of the Talos 1.14 documents that replace its fields. Empty if absent.
        self.main: Mapping[str, Any] = next(
            (
                document
                for document in documents
                if document.get("version") == "v1alpha1" and "kind" not in document
            ),
            {},
        )

    def __repr__(self) -> str:
        return f"ConfigView({self.role}, {len(self._documents)} documents)"

    def get_value(self, path: str) -> Any:
        """Return the value at a dotted path in the v1alpha1 document, or None."""
        return read_path(self.main, path)

    def get_documents(self, kind: str) -> list[Mapping[str, Any]]:
        """Return all documents of a kind."""
        return [document for document in self._documents if document.get("kind") == kind]

    def document(self, kind: str) -> Mapping[str, Any] | None:
        """Return the first document of a kind, or None."""
        return next(iter(self.get_documents(kind)), None)

    @property
    def role(self) -> str:
        """``controlplane`` or ``worker``."""
        return str(self.get_value("machine.type") or "")

    @property
    def is_control_plane(self) -> bool:
        """Whether the machine runs etcd and the control plane."""
        return self.role == "controlplane"

    @property
    def hostname(self) -> str | None:
        """The configured hostname, or None if Talos generates one."""
        name = (self.document("HostnameConfig") or {}).get("hostname") or self.get_value(
            "machine.network.hostname"
        )
        return str(name) if name else None

    @property
    def cluster_id(self) -> str:
        """The cluster's id."""
        return str(self.get_value("cluster.id") or "")

    @property
    def cluster_name(self) -> str:
        """The cluster's name."""
        return str(self.get_value("cluster.clusterName") or "")

    @property
    def kubernetes_version(self) -> str:
        """The kubelet version, such as ``v1.36.3``. Empty if the Talos default applies."""
        image = str(self.get_value("machine.kubelet.image") or "").partition("@")[0]
        return image.rpartition("/")[2].partition(":")[2]

    @property
    def kubespan(self) -> Mapping[str, Any]:
        """The KubeSpan settings. Empty if there are none."""
        return self.document("KubeSpanConfig") or self.get_value("machine.network.kubespan") or {}

    @property
    def discovery_enabled(self) -> bool:
        """Whether the machine publishes itself to the discovery service and learns its peers there."""
        service = self.get_value("cluster.discovery.registries.service") or {}
        return bool(self.get_value("cluster.discovery.enabled")) and not service.get("disabled")

    @property
    def cert_sans(self) -> list[str]:
        """Additional names and addresses for the certificate of the Talos API."""
        return [str(name) for name in self.get_value("machine.certSANs") or []]

    @property
    def extra_announced_endpoints(self) -> list[str]:
        """``ip:port`` at which peers outside can reach this machine's mesh port."""
        document = self.document("KubeSpanEndpointsConfig") or {}
        return [str(endpoint) for endpoint in document.get("extraAnnouncedEndpoints") or []]

    def get_trusted_cas(self, part: Literal["machine", "cluster"]) -> str:
        """Return the PEM CA bundle for the Talos API (machine) or Kubernetes (cluster).

        It contains the issuing CA and the additional CAs accepted during a rotation.
        """
        accepted = [
            base64.b64decode(str(entry["crt"])).decode()
            for entry in self.get_value(f"{part}.acceptedCAs") or []
        ]
        return "\n".join([self._decode_pem(f"{part}.ca.crt"), *accepted])

    def get_ca(self, path: str) -> CertificateAndKey | None:
        """Return the CA at a path such as ``machine.ca``, or None if its key is absent, as on a worker."""
        if not self.get_value(f"{path}.key"):
            return None
        return CertificateAndKey(
            self._decode_pem(f"{path}.crt"), Secret(self._decode_pem(f"{path}.key"), name=path)
        )

    def certificate(self, path: str) -> str | None:
        """Return the PEM certificate at ``<path>.crt``, or None."""
        return self._decode_pem(f"{path}.crt") if self.get_value(f"{path}.crt") else None

    def secret(self, path: str) -> Secret[str] | None:
        """Return the string at a path as a secret, or None."""
        value = self.get_value(path)
        return Secret(str(value), name=path) if value else None

    def pem_secret(self, path: str) -> Secret[str] | None:
        """Decode the base64 PEM at a path such as ``cluster.serviceAccount.key``, or return None."""
        return Secret(self._decode_pem(path), name=path) if self.get_value(path) else None

    def _decode_pem(self, path: str) -> str:
        return base64.b64decode(str(self.get_value(path) or "")).decode()
