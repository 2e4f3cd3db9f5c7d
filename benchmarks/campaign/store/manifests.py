"""The store's Kubernetes objects.

edge (HAProxy) calls web (nginx) over TLS, which calls api (PHP-FPM). api uses sessions (Redis), and orders-db
(PostgreSQL) through pooler (PgBouncer). Readiness probes check only that a server listens.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import yaml
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from campaign.application import POSTGRES, Manifest
from campaign.store import images

CONFIG = yaml.safe_load(Path(__file__).with_name("config.yaml").read_text())
_STORAGE = {"accessModes": ["ReadWriteOnce"], "storageClassName": "local"}
VOLUME_MIB = 96


@dataclass(frozen=True)
class Server:
    """A workload and its Service. With `volume_node`, it is a StatefulSet with a local volume on that node."""

    image: str
    port: int
    command: str
    replicas: int = 1
    volume_node: str = ""


SERVERS = {
    "orders-db": Server(POSTGRES, 5432, "sh -e /config/start.sh", volume_node="w-1"),
    "sessions": Server(
        images.REDIS, 6379, "redis-server /config/redis.conf --maxmemory $(MAXMEMORY)", volume_node="w-2"
    ),
    "pooler": Server(images.PGBOUNCER, 6432, "sh -e /config/start.sh"),
    "api": Server(images.API, 9000, "php-fpm -F -y /config/php-fpm.conf -c /config/php.ini", replicas=2),
    "web": Server(images.NGINX, 8443, "nginx -e stderr -c /config/nginx.conf"),
    "edge": Server(images.HAPROXY, 8080, "haproxy -W -db -f /config/haproxy.cfg"),
}


def build_object(version: str, kind: str, name: str, **fields: Any) -> Manifest:
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}


def build_service(name: str) -> Manifest:
    spec = {
        "type": "NodePort" if name == "edge" else "ClusterIP",
        "selector": {"app": name},
        "ports": [{"port": SERVERS[name].port}],
    }
    return build_object("v1", "Service", name, spec=spec)


def build_workload(kind: str, name: str, pod: Manifest, labels: dict[str, str], **spec: Any) -> Manifest:
    pod = {"terminationGracePeriodSeconds": 1} | pod
    spec["template"] = {"metadata": {"labels": labels}, "spec": pod}
    if kind == "Job":
        pod["restartPolicy"] = "Never"
        return build_object("batch/v1", kind, name, spec=spec)
    return build_object("apps/v1", kind, name, spec=spec | {"selector": {"matchLabels": labels}})


def build_server(name: str) -> Manifest:
    server = SERVERS[name]
    container = {
        "name": name,
        "image": server.image,
        "command": server.command.split(),
        "envFrom": [{"configMapRef": {"name": f"{name}-env"}}],
        "ports": [{"containerPort": server.port}],
        "resources": {"requests": {"cpu": "100m", "memory": "64Mi"}},
        "readinessProbe": {"tcpSocket": {"port": server.port}, "periodSeconds": 2, "timeoutSeconds": 2},
        "volumeMounts": [{"name": "config", "mountPath": "/config"}],
    }
    pod = {
        "containers": [container],
        "volumes": [{"name": "config", "configMap": {"name": f"{name}-config"}}],
    }
    if name in ("api", "pooler", "orders-db"):
        container["envFrom"].append({"secretRef": {"name": "db-credentials"}})
    if name in ("edge", "web"):
        container["volumeMounts"].append({"name": "tls", "mountPath": "/tls"})
        pod["volumes"].append({"name": "tls", "secret": {"secretName": "web-tls"}})
    if not server.volume_node:
        return build_workload("Deployment", name, pod, {"app": name}, replicas=server.replicas)
    container["volumeMounts"].append({"name": "data", "mountPath": "/data"})
    size = {"resources": {"requests": {"storage": f"{VOLUME_MIB}Mi"}}}
    claim = {"metadata": {"name": "data"}, "spec": _STORAGE | size}
    return build_workload(
        "StatefulSet", name, pod, {"app": name}, serviceName=name, volumeClaimTemplates=[claim]
    )


def build_volume(namespace: str, name: str, path: str) -> Manifest:
    on_node = {"key": "kubernetes.io/hostname", "operator": "In", "values": [SERVERS[name].volume_node]}
    spec = _STORAGE | {
        "capacity": {"storage": f"{VOLUME_MIB}Mi"},
        "claimRef": {"namespace": namespace, "name": f"data-{name}-0"},
        "local": {"path": path},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_node]}]}},
    }
    return build_object("v1", "PersistentVolume", f"{namespace}-{name}", spec=spec)


def build_database_client(kind: str, name: str, script: str) -> Manifest:
    """Return a Job or Deployment whose psql connects straight to the database."""
    container = {
        "name": name,
        "image": POSTGRES,
        "command": ["sh", "-c", script],
        "env": [{"name": "PGHOST", "value": "orders-db"}, {"name": "PGUSER", "value": "store"}],
        "envFrom": [{"secretRef": {"name": "db-credentials"}}],
    }
    return build_workload(kind, name, {"containers": [container]}, {"app": name})


def build_tls_secret(ca_key: ec.EllipticCurvePrivateKey, days_left: int) -> Manifest:
    now = datetime.now(UTC)

    def sign(name: str, key: ec.EllipticCurvePrivateKey, days: int) -> str:
        builder = x509.CertificateBuilder(
            issuer_name=x509.Name.from_rfc4514_string("CN=store-ca"),
            subject_name=x509.Name.from_rfc4514_string(f"CN={name}"),
            public_key=key.public_key(),
            serial_number=x509.random_serial_number(),
            not_valid_before=now - timedelta(days=90),
            not_valid_after=now + timedelta(days=days),
        ).add_extension(x509.BasicConstraints(ca=key is ca_key, path_length=None), critical=True)
        return builder.sign(ca_key, hashes.SHA256()).public_bytes(Encoding.PEM).decode()

    key = ec.generate_private_key(ec.SECP256R1())
    data = {
        "ca.crt": sign("store-ca", ca_key, 3650),
        "tls.crt": sign("web", key, days_left),
        "tls.key": key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode(),
    }
    return build_object("v1", "Secret", "web-tls", type="kubernetes.io/tls", stringData=data)
