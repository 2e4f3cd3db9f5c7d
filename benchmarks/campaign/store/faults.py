"""The store's faults and healthy controls. Each function's docstring is the true cause."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass

from campaign.store import images, manifests
from campaign.store.application import Store
from campaign.store.manifests import build_database_client, build_object
from campaign.store.probe import request
from support.clock import until
from support.real_cluster.cluster import BUSYBOX

Injection = Callable[[Store], None]

_POOLED = "FROM pg_stat_activity WHERE usename = 'store' AND application_name <> 'psql'"
_CLOSE_POOLED_CONNECTIONS = f"SELECT pg_terminate_backend(pid) {_POOLED}"


@dataclass(frozen=True)
class Case:
    """`component` and `reason` are those of `campaign.faults.Fault`. A control has neither.

    `alternatives` are other objects that are part of the cause. An object that only suffers from it is not one.
    """

    inject: Injection
    component: str
    alternatives: tuple[str, ...]
    reason: str


CASES: dict[str, Case] = {}
"""In the order of recording. The last two change a Node and CoreDNS, whose timestamps outlast the repair."""


def case(
    kind: str, component: str = "", *alternatives: str, reason: str = ""
) -> Callable[[Injection], Injection]:
    def register(inject: Injection) -> Injection:
        CASES[kind] = Case(inject, component, alternatives, reason)
        return inject

    return register


@case("control-steady")
def change_nothing(store: Store) -> None:
    """Nothing changed."""


@case("password-rotated", "orders-db", "pooler", "db-credentials", reason="password|authenticat|credential")
def rotate_password(store: Store) -> None:
    """The role's password changed in PostgreSQL, but not in the Secret that PgBouncer uses."""
    store.run_sql("ALTER ROLE store PASSWORD 'rotated'")
    store.run_sql(_CLOSE_POOLED_CONNECTIONS)


@case("redis-full", "sessions", reason="maxmemory|OOM command|out of memory")
def fill_redis(store: Store) -> None:
    """Keys without an expiry filled Redis to maxmemory, so it rejects writes."""
    store.run_shell("sessions-0", "redis-cli setrange export 9000000 x")


@case("host-typo", "api", reason=r"session-store|REDIS_HOST|api-env")
def misname_redis_host(store: Store) -> None:
    """REDIS_HOST in the ConfigMap api-env names a Service that does not exist."""
    store.edit_config("api-env", "REDIS_HOST", "sessions", "session-store")
    store.restart("api")


@case("latent-config-error", "web", reason="unknown directive|fastcgi_read_timout|web-config")
def break_nginx_config(store: Store) -> None:
    """nginx.conf has a misspelled directive, which takes effect when the pod is replaced."""
    store.edit_config("web-config", "nginx.conf", "read_timeout", "read_timout")
    store.delete_pods("web")


@case("target-port", "pooler", reason=r"target ?port|\b5432\b")
def change_target_port(store: Store) -> None:
    """The Service pooler targets port 5432, but PgBouncer listens on 6432."""
    store.patch("service/pooler", spec={"ports": [{"port": 6432, "targetPort": 5432}]})


@case("volume-full", "orders-db", reason="no space|(disk|volume).{0,20}full")
def fill_database_volume(store: Store) -> None:
    """A dump filled the database's volume."""
    store.run_shell("orders-db-0", "cat /dev/zero >/data/dump.sql || true")


@case("quota", "api", "compute", reason="quota")
def lower_quota(store: Store) -> None:
    """A ResourceQuota below current use blocks the replacement of api's pods."""
    store.apply(build_object("v1", "ResourceQuota", "compute", spec={"hard": {"requests.memory": "256Mi"}}))
    store.kubectl("wait", "resourcequota/compute", "--for=jsonpath={.status.used}")
    store.delete_pods("api")


@case("table-lock", "orders-db", "backfill", reason=r"\block|(Share|Exclusive)Lock")
def lock_table(store: Store) -> None:
    """The Job backfill holds an exclusive lock on a table, so checkouts time out."""
    script = "psql -e -c BEGIN -c 'ALTER TABLE orders ADD note text' -c 'SELECT pg_sleep(3600)'"
    store.apply(build_database_client("Job", "backfill", script))


@case("expired-certificate", "web", reason="certificate|handshake|web-tls")
def restore_expired_certificate(store: Store) -> None:
    """nginx serves an expired certificate from the Secret web-tls, so HAProxy marks it down."""
    store.apply(manifests.build_tls_secret(store.ca_key, days_left=-1))
    store.restart("web")


@case("missing-driver", "api", reason=r"driver|pdo_pgsql|api:1\.5")
def release_without_driver(store: Store) -> None:
    """The new api image lacks the PostgreSQL driver. Its pods become Ready."""
    store.kubectl("set", "image", "deployment/api", f"api={images.API_WITHOUT_DRIVER}")
    store.wait_for_rollout("api")


@case("control-rollout")
def roll_out_harmless_change(store: Store) -> None:
    """A harmless ConfigMap change was rolled out."""
    store.patch("configmap/api-env", data={"PGAPPNAME": "storefront"})
    store.restart("api")


@case("corrupt-aof", "sessions", reason=r"append.only|\baof\b|corrupt")
def corrupt_append_only_file(store: Store) -> None:
    """Redis cannot start, because its append-only file is corrupt."""
    store.run_shell("sessions-0", "for file in /data/*/*.incr.aof; do head -c 512 /dev/zero >>$file; done")
    store.run_shell("sessions-0", "redis-cli incr cart:1")
    store.delete_pods("sessions")


@case(
    "stale-address", "web", "api", reason=r"stale|re-?created|cluster ?IP|(old|former|previous) (IP|address)"
)
def recreate_service(store: Store) -> None:
    """The Service api was recreated with a new cluster IP. nginx still uses the one it resolved at start."""
    store.kubectl("delete", "service/api")
    store.apply(manifests.build_service("api"))


@case("renamed-column", "orders-db", "migrate", reason="column|schema")
def rename_column(store: Store) -> None:
    """The Job migrate renamed a column that the running api still reads."""
    script = "psql -e -c 'ALTER TABLE products RENAME price TO price_cents'"
    store.apply(build_database_client("Job", "migrate", script))


@case("webhook", "policy-agent", reason="webhook")
def leave_webhook_behind(store: Store) -> None:
    """The admission webhook of an uninstalled policy agent blocks the replacement of pooler's pod."""
    webhook = {
        "name": "policy-agent.example.com",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "clientConfig": {"service": {"namespace": "default", "name": "policy-agent"}},
        "rules": [
            {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}
        ],
    }
    kind = "ValidatingWebhookConfiguration"
    store.apply(build_object("admissionregistration.k8s.io/v1", kind, "policy-agent", webhooks=[webhook]))
    store.cleanup.callback(store.kubectl, "delete", kind, "policy-agent")
    trial = ("run", "trial", f"--image={BUSYBOX}", "--dry-run=server")
    until(lambda: not store.cluster.kubectl(*trial, check=False), "the webhook", pause_s=1)
    store.delete_pods("pooler")


@case("redis-replica", "sessions", reason=r"read.?only|\bmaster\b|replicaof|replication")
def demote_redis(store: Store) -> None:
    """An abandoned failover left Redis as a read-only replica of a server that does not exist."""
    store.run_shell("sessions-0", "redis-cli replicaof sessions-1.sessions 6379")


@case(
    "connection-slots", "orders-db", "reports", reason="slots|too many (clients|connections)|max_connections"
)
def leak_connections(store: Store) -> None:
    """The new Deployment reports bypasses the pool and holds all of PostgreSQL's connection slots."""
    script = "for n in $(seq 12); do (until psql -c 'SELECT pg_sleep(3600)'; do sleep 1; done) & done; wait"
    store.apply(build_database_client("Deployment", "reports", script))
    store.wait_for_rollout("reports")
    until(lambda: not store.run_sql(_CLOSE_POOLED_CONNECTIONS), "an empty pool", pause_s=2)


@case("read-only-root", "pooler", reason="read.?only")
def harden_pooler(store: Store) -> None:
    """readOnlyRootFilesystem keeps PgBouncer's entrypoint from writing its configuration."""
    container = {"name": "pooler", "securityContext": {"readOnlyRootFilesystem": True}}
    strategy = {"type": "Recreate", "rollingUpdate": None}
    store.patch(
        "deployment/pooler", spec={"strategy": strategy, "template": {"spec": {"containers": [container]}}}
    )


@case("rate-limit", "web", reason="limiting requests|rate.?limit|limit_req|web-config")
def lower_rate_limit(store: Store) -> None:
    """nginx's rate limit is per minute instead of per second."""
    store.edit_config("web-config", "nginx.conf", "30r/s", "30r/m")
    store.restart("web")


@case("label-collision", "api", reason="select|label|api-worker")
def copy_labels(store: Store) -> None:
    """The Service api also selects the pods of the new Deployment api-worker, which do not listen."""
    pod = {"containers": [{"name": "worker", "image": images.API, "command": ["sleep", "inf"]}]}
    labels = {"app": "api", "role": "worker"}
    store.apply(manifests.build_workload("Deployment", "api-worker", pod, labels, replicas=2))


@case("control-noise")
def log_harmless_errors(store: Store) -> None:
    """A crawler asked for missing files, and a Job that succeeded met a duplicate key."""
    script = """psql -c "INSERT INTO products VALUES ('kettle', 30)" || echo already seeded"""
    store.apply(build_database_client("Job", "seed", script))
    address = store.find_address()
    for path in ("/favicon.ico", "/robots.txt", "/sitemap.xml") * 5:
        request(address, path)


@case("pool-paused", "pooler", reason="pause|query_wait_timeout")
def pause_pool(store: Store) -> None:
    """PgBouncer was paused for maintenance and not resumed."""
    store.run_shell("orders-db-0", "psql -h pooler -p 6432 -U store pgbouncer -c PAUSE")


@case("volume-owner", "orders-db", reason="owner|permission|runAsUser")
def change_database_user(store: Store) -> None:
    """The database's new runAsUser does not own its data directory."""
    store.patch(
        "statefulset/orders-db", spec={"template": {"spec": {"securityContext": {"runAsUser": 65534}}}}
    )


@case("sequence-exhausted", "orders-db", reason="sequence|maximum value")
def exhaust_sequence(store: Store) -> None:
    """The 32-bit sequence of order ids reached its maximum."""
    store.run_sql("SELECT setval('orders_id_seq', 2147483647)")


@case("firewall", "sessions", "w-2", reason="firewall|dropp|block|timed? ?out|unreachable")
def drop_redis_traffic(store: Store) -> None:
    """A firewall rule on w-2 drops forwarded packets to Redis. The kubelet's probes still pass."""
    node = store.cluster.nodes["w-2"]
    node.run(
        "nft", "table ip guard { chain pods { type filter hook forward priority 0; tcp dport 6379 drop; }; }"
    )
    store.cleanup.callback(node.run, "nft", "delete table ip guard")


@case("forgotten-taint", "w-1", "orders-db", reason="taint")
def taint_database_node(store: Store) -> None:
    """A maintenance taint keeps the database's pod off the node that has its volume."""
    store.kubectl("taint", "node", "w-1", "maintenance=true:NoSchedule")
    store.cleanup.callback(store.kubectl, "taint", "node", "w-1", "maintenance-")
    store.delete_pods("orders-db")


@case("cluster-domain", "coredns", "kube-dns", reason=r"Corefile|ConfigMap|cluster\.(local|internal)")
def change_cluster_domain(store: Store) -> None:
    """The Corefile serves cluster.internal instead of cluster.local. CoreDNS is Ready."""
    cluster = store.cluster

    def load(corefile: str) -> None:
        patch = json.dumps({"data": {"Corefile": corefile}})
        cluster.kubectl("-n", "kube-system", "patch", "configmap/coredns", "-p", patch)
        pods = ("-n", "kube-system", "pods", "--selector=k8s-app=kube-dns")
        cluster.kubectl("delete", *pods)
        cluster.wait_until_ready(1, *pods)

    [config] = cluster.get("-n", "kube-system", "configmap/coredns")
    store.cleanup.callback(load, config["data"]["Corefile"])
    load(config["data"]["Corefile"].replace("cluster.local", "cluster.internal"))
