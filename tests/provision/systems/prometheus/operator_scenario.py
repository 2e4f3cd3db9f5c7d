"""Plan, apply and verify `hardened`'s monitoring against a real kube-apiserver and a real Prometheus.

`MESHLAB_OPERATOR_CRDS` names a folder with the operator's CRDs. Without it, they have no schema. The operator does not
run: `write_config` does its work. Prometheus discovers the Pod objects, and small servers answer for the programs.
"""

import json
import os
import re
import subprocess
import sys
import threading
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import SimpleNamespace

import meshlab
from meshlab.live import yaml_text
from meshlab.live.prometheus_operator import API_VERSION
from meshlab.live.target import Target
from meshlab.model.constraints import format_selector
from meshlab.provision.export.policies import RBAC_NAME, build_rbac_objects
from meshlab.provision.manifests.chains import build_stateful_set
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.outcome import Found
from meshlab.provision.systems import monitoring, verify
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.prometheus.verification import LOADED, SCRAPED, SELECTED, SYSTEM
from support import needs
from support.clock import until
from support.lone_api_server import POD_ADDRESS, connect, responds, start_control_plane
from support.provision.operation_context import make_context, open_journal
from support.real_cluster.prometheus import NAMESPACE, build_operator_crds

SELECTORS = {"PodMonitor": "podMonitorSelector", "PrometheusRule": "ruleSelector"}
STACK = {field: {"matchLabels": {"release": "stack"}} for field in SELECTORS.values()}
"""As the chart kube-prometheus-stack sets them."""
PREFIX = "/under/prefix"


class Lab:
    def __init__(self, folder, stack):
        self.folder, self.stack = folder, stack
        self.admin, self.user = connect(folder, "admin"), connect(folder, "reader")
        self.target = Target.for_loopback(folder / "state")
        self.journal = open_journal(self.target)
        hardened = meshlab.load("hardened")
        self.topology = hardened.topology.without("vault-server")
        self.api_access = {
            "api_server": f"https://{POD_ADDRESS}:6443",
            "bearer_token": "admin",
            "tls_config": {"ca_file": str(folder / "apiserver.crt")},
        }

    def make_context(self, retries_s):
        return make_context(self.target, self.journal).with_changes(
            target=replace(self.target, timeouts=replace(self.target.timeouts, retries=retries_s)),
            connections=SimpleNamespace(systems=["kubernetes"], kubernetes=self.user),
        )

    def plan(self):
        """Return the steps that would change one of the operator's objects, the verification and the notices."""
        builder, context = PlanBuilder(self.topology, self.target), self.make_context(0)
        monitoring.add_monitoring_steps(builder, context)
        verify.add_partial_verification(builder, "", {SYSTEM.name: SYSTEM.build_expectations(builder)}, ())
        *steps, check = (create_operation(step) for step in builder.steps if ".Service." not in step.id)
        probes = [(step, step.probe(context)) for step in steps]
        changes = [step for step, probe in probes if not isinstance(probe, Found) or probe.differs]
        return changes, check, monitoring.describe_unapplied_monitors(builder.steps, self.topology)

    def apply(self, retries_s=0):
        """Return the notices, and the verification's rows by claim."""
        changes, check, notices = self.plan()
        context = self.make_context(retries_s)
        for operation in changes:
            operation.perform(context)
        assert self.plan()[0] == []
        result = check.perform(context)
        assert result.passed
        rows = {row["claim"]: row for row in verify.list_checks(result)}
        return notices, SimpleNamespace(selected=rows[SELECTED], loaded=rows[LOADED], scraped=rows[SCRAPED])

    def set_prometheus(self, spec):
        metadata = {"name": "main", "namespace": NAMESPACE}
        spec = {"routePrefix": PREFIX, "replicas": 2} | spec
        self.admin.apply(
            {"apiVersion": API_VERSION, "kind": "Prometheus", "metadata": metadata, "spec": spec}
        )

    def select(self, spec):
        """Return the objects that the API server itself finds with the selectors."""
        return [
            item
            for kind, field in SELECTORS.items()
            for item in self.admin.list(API_VERSION, kind, NAMESPACE, labels=format_selector(spec[field]))
        ]

    def grant(self, permissions, can_list_servers):
        for item in build_rbac_objects(permissions):
            if "subjects" in item:
                item["subjects"] = [{"kind": "User", "name": "reader"}]
            self.admin.apply(item)
        path = f"/apis/{API_VERSION}/prometheuses"
        until(lambda: responds(self.user, path) == can_list_servers, f"the Role {RBAC_NAME}")

    def follow_label_advice(self, notice):
        key, value = re.search(r"`kubectl label namespace monitoring (\w+)=(\w+)`", notice).groups()
        self.admin.apply(
            {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE, "labels": {key: value}}}
        )

    def add_pod(self, namespace, name, template):
        containers = [
            {"name": item["name"], "image": "none", "ports": item.get("ports", [])}
            for item in template["spec"]["containers"]
        ]
        pod = {
            "metadata": {"name": name, "labels": template["metadata"]["labels"]},
            "spec": {"containers": containers, "nodeName": template["spec"]["nodeName"]},
        }
        pods = f"/api/v1/namespaces/{namespace}/pods"
        pod = self.admin.request("POST", pods, body=pod)
        pod["status"] |= {"podIP": POD_ADDRESS, "hostIP": POD_ADDRESS, "phase": "Running"}
        self.admin.request("PUT", f"{pods}/{name}/status", body=pod)


def install_crds(admin):
    crds = build_operator_crds()
    if folder := os.environ.get("MESHLAB_OPERATOR_CRDS"):
        crds = [yaml_text.load(path.read_text()) for path in Path(folder).glob("*.yaml")]
    for crd in crds:
        admin.request("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", body=crd)
    for name in (NAMESPACE, "chains"):
        admin.request("POST", "/api/v1/namespaces", body={"metadata": {"name": name}})

    def is_served():
        path = f"/apis/{API_VERSION}"
        resources = admin.request("GET", path)["resources"] if responds(admin, path) else ()
        return {item["kind"] for item in resources} >= {"Prometheus", *SELECTORS}

    until(is_served, "the CRDs")


def check_selectors(lab):
    notices, rows = lab.apply()
    assert notices and rows.selected["status"] == "not run"
    count = sum(len(lab.admin.list(API_VERSION, kind)) for kind in SELECTORS)
    expressions = {
        "podMonitorSelector": {"matchExpressions": [{"key": "team", "operator": "Exists"}]},
        "ruleSelector": {
            "matchLabels": {"role": "alert-rules"},
            "matchExpressions": [
                {"key": "tier", "operator": "In", "values": ["a", "b"]},
                {"key": "tier", "operator": "NotIn", "values": ["a"]},
            ],
        },
    }
    for spec in (expressions, STACK):
        lab.set_prometheus(spec)
        assert lab.select(spec) == []
        notices, rows = lab.apply()
        assert (notices, rows.selected["status"], len(lab.select(spec))) == ([], "passed", count)
        assert rows.scraped["status"] == "not run"  # It has no pod yet.

    lab.set_prometheus(STACK | {"ruleNamespaceSelector": {"matchLabels": {"alerts": "on"}}})
    [notice], rows = lab.apply()
    assert rows.selected["status"] == "failed"
    lab.follow_label_advice(notice)
    assert lab.apply()[1].selected["status"] == "passed"
    return count


def check_fewer_permissions(lab, count):
    """A user who may only write the objects changes them, and they keep their labels."""
    permissions = monitoring.get_monitoring_permissions(NAMESPACE)
    lab.grant(
        {item for item in permissions if not item.resource.startswith(("prometheuses", "pods/"))}, False
    )
    topology = lab.topology
    lab.topology = topology.without("tron")
    assert lab.plan()[0]
    notices, rows = lab.apply()
    assert notices and {row["status"] for row in vars(rows).values()} == {"not run"}
    assert len(lab.select(STACK)) == count
    lab.topology = topology
    lab.grant(permissions, True)


def check_dropped_label(lab):
    """A label that leaves `monitoring.labels` leaves the objects."""
    topology = lab.topology
    labels = (*topology.monitoring.labels, ("dropped", "true"))
    lab.topology = replace(topology, monitoring=replace(topology.monitoring, labels=labels))
    lab.apply()
    assert lab.admin.list(API_VERSION, "PodMonitor", NAMESPACE, labels="dropped")
    lab.topology = topology
    assert lab.plan()[0]
    lab.apply()
    assert not lab.plan()[0] and not lab.admin.list(API_VERSION, "PodMonitor", NAMESPACE, labels="dropped")


def build_job(monitor, api_access):
    """Convert a PodMonitor as the operator does."""
    [endpoint] = monitor["spec"]["podMetricsEndpoints"]
    pod = "__meta_kubernetes_pod_"
    required = {
        f"label_{re.sub(r'[./-]', '_', key)}": value
        for key, value in monitor["spec"]["selector"]["matchLabels"].items()
    }
    required |= {"container_port_name": endpoint["port"]} if "port" in endpoint else {}
    copied = {
        "namespace": "__meta_kubernetes_namespace",
        "container": f"{pod}container_name",
        "pod": f"{pod}name",
    }
    renamed = {"sourceLabels": "source_labels", "targetLabel": "target_label"}
    discovery = {
        "role": "pod",
        **api_access,
        "namespaces": {"names": monitor["spec"]["namespaceSelector"]["matchNames"]},
    }
    return {
        "job_name": monitor["metadata"]["name"],
        "metrics_path": endpoint["path"],
        "kubernetes_sd_configs": [discovery],
        "relabel_configs": [
            *(
                {"action": "keep", "source_labels": [pod + key], "regex": value}
                for key, value in required.items()
            ),
            *({"source_labels": [source], "target_label": label} for label, source in copied.items()),
            *(
                {renamed.get(key, key): value for key, value in step.items()}
                for step in endpoint["relabelings"]
            ),
        ],
    }


def write_config(lab, objects):
    groups = [group for item in objects for group in item["spec"].get("groups", ())]
    (lab.folder / "rules.json").write_text(json.dumps({"groups": groups}))
    jobs = [build_job(item, lab.api_access) for item in objects if item["kind"] == "PodMonitor"]
    config = {"global": {"scrape_interval": "1s"}, "rule_files": ["rules.json"], "scrape_configs": jobs}
    (lab.folder / "prometheus.yml").write_text(json.dumps(config))


class Metrics(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response_only(500 if self.server.is_failing else 200)
        self.end_headers()


def start_programs(lab):
    """Create the pods, and return the servers of their metrics by port."""
    cluster = monitoring.find_monitored_cluster(PlanBuilder(lab.topology, lab.target))
    for replica in cluster.replicas:
        template = build_stateful_set(replica)["spec"]["template"]
        template["spec"]["nodeName"] = replica.machine
        lab.add_pod("chains", replica.pod, template)
    for machine in cluster.etcd:
        spec = {"containers": [{"name": "kube-apiserver"}], "nodeName": machine.name}
        template = {"metadata": {"labels": {"tier": "control-plane"}}, "spec": spec}
        lab.add_pod("kube-system", f"kube-apiserver-{machine.name}", template)
    servers = {}
    for job in cluster.build_scrape_config()["scrape_configs"]:
        port = int(job["static_configs"][0]["targets"][0].rpartition(":")[2])
        servers[port] = lab.stack.enter_context(ThreadingHTTPServer((POD_ADDRESS, port), Metrics))
        servers[port].is_failing = False
        threading.Thread(target=servers[port].serve_forever, daemon=True).start()
        lab.stack.callback(servers[port].shutdown)
    return servers


def start_prometheus(lab):
    """Return its path in the API server's proxy."""
    options = [
        f"--web.listen-address={POD_ADDRESS}:9090",
        f"--web.route-prefix={PREFIX}",
        "--web.enable-lifecycle",
    ]
    log = lab.stack.enter_context((lab.folder / "prometheus.log").open("w"))
    server = subprocess.Popen([needs.find_program("prometheus"), *options], cwd=lab.folder, stderr=log)
    lab.stack.callback(server.kill)
    template = {
        "metadata": {"labels": {}},
        "spec": {"containers": [{"name": "prometheus"}], "nodeName": "any"},
    }
    lab.add_pod(NAMESPACE, "prometheus-main-1", template)  # The first replica is missing.
    proxy = f"/api/v1/namespaces/{NAMESPACE}/pods/prometheus-main-1:9090/proxy{PREFIX}"
    until(lambda: responds(lab.admin, f"{proxy}/-/ready"), "Prometheus")
    return proxy


def check_targets(lab):
    servers = start_programs(lab)
    write_config(lab, [])
    proxy = start_prometheus(lab)

    rows = lab.apply()[1]
    assert (rows.loaded["status"], rows.scraped["status"]) == ("failed", "failed")

    write_config(lab, lab.select(STACK))
    lab.admin.text("POST", f"{proxy}/-/reload")
    rows = lab.apply(retries_s=60)[1]
    print(*vars(rows).values(), sep="\n")
    assert {row["status"] for row in vars(rows).values()} == {"passed"}

    servers[9527].is_failing = True
    until(lambda: lab.apply()[1].scraped["measured"].count("HTTP status 500") == 2, "failed scrapes")
    rows = lab.apply()[1]
    print(rows.scraped)
    assert (rows.loaded["status"], rows.scraped["status"]) == ("passed", "failed")
    assert re.findall(r"([\w-]+)/\w+ \(down", rows.scraped["measured"]) == ["tron-0-0", "tron-1-0"]


@contextmanager
def open_lab(folder):
    with ExitStack() as stack:
        start_control_plane(folder, stack)
        lab = Lab(folder, stack)
        until(lambda: responds(lab.admin, "/readyz"), "the API server", pause_s=0.2)
        install_crds(lab.admin)
        lab.grant(monitoring.get_monitoring_permissions(NAMESPACE), True)
        yield lab


def main(folder):
    with open_lab(folder) as lab:
        count = check_selectors(lab)
        check_fewer_permissions(lab, count)
        check_dropped_label(lab)
        check_targets(lab)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
