"""The credentials of control-plane components and their clients, real or emulated."""

import ssl
from dataclasses import dataclass, field

from meshlab.emulate.kubernetes.objects.status import Object
from meshlab.emulate.kubernetes.server.apiserver import ServingTls
from meshlab.live.key_pair import load_key_pair


@dataclass(frozen=True)
class ClientKeyPair:
    """A certificate and its private key, in PEM format."""

    certificate: bytes
    key: bytes = field(repr=False)


def create_client_context(ca_pem: bytes, pair: ClientKeyPair) -> ssl.SSLContext:
    """Create a client TLS context from the cluster CA and a client certificate."""
    context = ssl.create_default_context(cadata=ca_pem.decode())
    load_key_pair(context, pair.certificate, pair.key)
    return context


def build_kubeconfig(cluster_name: str, cluster: Object, user_name: str, user: Object) -> Object:
    """Build a kubeconfig with one context, which is named after the user."""
    context = {"cluster": cluster_name, "namespace": "default", "user": user_name}
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": cluster_name, "cluster": cluster}],
        "users": [{"name": user_name, "user": user}],
        "contexts": [{"name": user_name, "context": context}],
        "current-context": user_name,
    }


@dataclass(frozen=True)
class ControlPlaneTls:
    """The TLS credentials of one control-plane node, including the signing CA that is published to pods.

    ``manager`` is issued to ``system:kube-controller-manager``, ``scheduler`` to ``system:kube-scheduler`` (CN).
    """

    serving: ServingTls
    ca_pem: bytes
    manager: ClientKeyPair
    scheduler: ClientKeyPair
