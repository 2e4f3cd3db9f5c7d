"""Draw an application: PostgreSQL, its clients, their clients, and one service that needs nothing.

Every client calls its dependency every three seconds, and serves /ok only while those calls succeed.
"""

from __future__ import annotations

import random
from dataclasses import dataclass
from typing import Any, Literal

from support.real_cluster.cluster import BUSYBOX

Manifest = dict[str, Any]

POSTGRES = "postgres:test"
DATABASE_PATH = "/var/mnt/database"
TOLERATION_S = 20
"""How long pods stay on a lost node. The default of five minutes would only make the campaign longer."""

_DATABASE_SCRIPT = """
if [ ! -f /data/pg/PG_VERSION ]; then
  initdb --no-sync --auth=trust -D /data/pg
  echo "host all all all trust" >> /data/pg/pg_hba.conf
fi
rm -f /data/pg/postmaster.pid
exec postgres -D /data/pg -h 0.0.0.0 -k /tmp -c fsync=off -c shared_buffers=$BUFFERS
"""
_CLIENT_SCRIPT = """
trap 'exit 0' TERM
call() {{ {call}; }}
touch /tmp/alive
httpd -p 8080 -h /tmp
echo listening on 8080
while true; do
  if call || call || call; then touch /tmp/ok; else {on_failure}; fi
  sleep 3
done
"""
_SQL_CALL = 'timeout 4 psql -h $DB_HOST -U postgres -Atc "select 1" >/dev/null'
_HTTP_CALL = (
    "error=$(timeout 2 wget -qO /dev/null $UPSTREAM_URL 2>&1)"
    ' || { echo "ERROR GET $UPSTREAM_URL failed: ${error:-timed out}"; false; }'
)


@dataclass(frozen=True)
class Service:
    """A Deployment and its Service. `on_failure` is what a pod does when its dependency does not answer."""

    name: str
    replicas: int
    needs: str
    on_failure: Literal["exit", "unready", "log"]
    budget: dict[str, int] | None
    replaces_all_at_once: bool


@dataclass(frozen=True)
class Application:
    """`services` are the Deployments. The database is a StatefulSet with a local volume on `database_node`."""

    namespace: str
    database: str
    database_node: str
    services: tuple[Service, ...]

    @property
    def replicas(self) -> dict[str, int]:
        return {self.database: 1} | {service.name: service.replicas for service in self.services}

    def get_port(self, name: str) -> int:
        return 5432 if name == self.database else 8080

    def build_manifests(self) -> list[Manifest]:
        manifests = [
            {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.namespace}},
            self.build_object("v1", "ConfigMap", "settings", data={"mode": "live"}),
            *self._build_database(),
        ]
        for name in self.replicas:
            spec = {"selector": {"app": name}, "ports": [{"port": self.get_port(name)}]}
            manifests.append(self.build_object("v1", "Service", name, spec=spec))
        for service in self.services:
            manifests.append(self._build_deployment(service))
            if service.budget:
                spec = {"selector": {"matchLabels": {"app": service.name}}, **service.budget}
                manifests.append(
                    self.build_object("policy/v1", "PodDisruptionBudget", service.name, spec=spec)
                )
        return manifests

    def build_object(self, version: str, kind: str, name: str, **fields: Any) -> Manifest:
        metadata = {"name": name, "namespace": self.namespace}
        return {"apiVersion": version, "kind": kind, "metadata": metadata, **fields}

    def _build_controller_spec(self, name: str, script: str, env: dict[str, str], **fields: Any) -> Manifest:
        selector = {"matchLabels": {"app": name}}
        container = {
            "name": "main",
            "command": ["sh", "-c", script],
            "env": [{"name": key, "value": value} for key, value in env.items()],
            "ports": [{"containerPort": self.get_port(name)}],
            "resources": {"requests": {"cpu": "50m", "memory": "16Mi"}},
            **fields,
        }
        container["readinessProbe"] |= {"periodSeconds": 3, "timeoutSeconds": 3}
        toleration = {"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": TOLERATION_S}
        spread = {
            "maxSkew": 1,
            "topologyKey": "kubernetes.io/hostname",
            "whenUnsatisfiable": "ScheduleAnyway",
        }
        pod = {
            "containers": [container],
            "terminationGracePeriodSeconds": 2,
            "tolerations": [
                {"key": f"node.kubernetes.io/{taint}", **toleration} for taint in ("unreachable", "not-ready")
            ],
            "topologySpreadConstraints": [{"labelSelector": selector, **spread}],
        }
        template = {"metadata": {"labels": {"app": name}}, "spec": pod}
        return {"replicas": self.replicas[name], "selector": selector, "template": template}

    def _build_deployment(self, service: Service) -> Manifest:
        if service.needs == self.database:
            image, call, env = POSTGRES, _SQL_CALL, {"DB_HOST": self.database, "PGCONNECT_TIMEOUT": "2"}
        elif service.needs:
            image, call, env = BUSYBOX, _HTTP_CALL, {"UPSTREAM_URL": f"http://{service.needs}:8080/ok"}
        else:
            image, call, env = BUSYBOX, "true", {}
        on_failure = "exit 2" if service.on_failure == "exit" else "rm -f /tmp/ok"
        script = _CLIENT_SCRIPT.format(call=call, on_failure=on_failure)
        probe = {"httpGet": {"path": "/alive" if service.on_failure == "log" else "/ok", "port": 8080}}
        spec = self._build_controller_spec(service.name, script, env, image=image, readinessProbe=probe)
        spec["strategy"] = {"type": "Recreate" if service.replaces_all_at_once else "RollingUpdate"}
        return self.build_object("apps/v1", "Deployment", service.name, spec=spec)

    def _build_database(self) -> list[Manifest]:
        storage = {"accessModes": ["ReadWriteOnce"], "storageClassName": "local"}
        on_node = {"key": "kubernetes.io/hostname", "operator": "In", "values": [self.database_node]}
        volume = storage | {
            "capacity": {"storage": "1Gi"},
            "local": {"path": DATABASE_PATH},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_node]}]}},
        }
        spec = self._build_controller_spec(
            self.database,
            _DATABASE_SCRIPT,
            {"BUFFERS": "16MB"},
            image=POSTGRES,
            readinessProbe={"tcpSocket": {"port": 5432}},
            volumeMounts=[{"name": "data", "mountPath": "/data"}],
        )
        claim = {
            "metadata": {"name": "data"},
            "spec": storage | {"resources": {"requests": {"storage": "1Gi"}}},
        }
        spec |= {"serviceName": self.database, "volumeClaimTemplates": [claim]}
        return [
            self.build_object("v1", "PersistentVolume", "local-1", spec=volume),
            self.build_object("apps/v1", "StatefulSet", self.database, spec=spec),
        ]


def draw_application(rng: random.Random, workers: list[str]) -> Application:
    def draw_service(name: str, needs: str) -> Service:
        replicas = rng.choice((1, 1, 2, 2, 3))
        budget = rng.choice((None, None, {"maxUnavailable": 1}, {"minAvailable": 1}))
        return Service(
            name, replicas, needs, rng.choice(("exit", "unready", "log")), budget, rng.random() < 0.5
        )

    database = rng.choice(("db", "pg-main", "ledger", "records"))
    backends = rng.sample(("orders", "accounts", "billing", "catalog"), rng.randint(1, 2))
    standalone = rng.choice(("assets", "rates", "tiles"))
    frontends = rng.sample(("web", "portal", "admin", "mobile"), 2)
    services = (
        *(draw_service(name, database) for name in backends),
        draw_service(standalone, ""),
        draw_service(frontends[0], rng.choice(backends)),
        draw_service(frontends[1], standalone),
    )
    return Application(rng.choice(("shop", "bank", "travel")), database, rng.choice(workers), services)
