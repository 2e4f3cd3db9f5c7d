"""What Prometheus scrapes and alerts on, as plain configuration files and as objects of the Prometheus Operator.

The plain files list each target by a stable name, so they need no build of Prometheus that has Kubernetes discovery
(Debian's has not). The monitors derive the same labels from the pods.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from meshlab.model import Machine, Topology
from meshlab.model.alerts import (
    CLUSTER_LABEL,
    SCRAPE_INTERVAL_S,
    build_certificate_group,
    build_rule_groups,
    format_job,
    has_metrics,
)
from meshlab.model.chains.replicas import NAMESPACE, ChainReplica
from meshlab.model.components.settings import ETCD_METRICS_PORT, Monitoring
from meshlab.model.profiles.deployment import (
    KIND_LABELS,
    ROLE_LABEL,
    WORKLOAD_LABEL,
    ChainClient,
    MetricsEndpoint,
)
from meshlab.provision.manifests import chains, vault
from meshlab.provision.manifests.vault import Manifest

API_VERSION = "monitoring.coreos.com/v1"
RULES_FILE = "rules.yaml"
CERTIFICATE_FILE = "certificate.yaml"
"""The rule file that an export's script writes."""
LABELS = {"app.kubernetes.io/part-of": "meshlab"}
_POD = "__meta_kubernetes_pod_"
_ETCD = MetricsEndpoint("etcd", ETCD_METRICS_PORT)
_KUBELET = MetricsEndpoint("kubelet", 10250)
_STATE_METRICS = MetricsEndpoint("kube-state-metrics", 8080)
KUBELET_READER = "meshlab-kubelet-metrics"
_VOLUME_SERIES = "kubelet_volume_stats_.*"
_OWN_TOKEN_FILE = "/var/run/secrets/kubernetes.io/serviceaccount/token"


@dataclass(frozen=True)
class _Job:
    """One endpoint of some pods.

    Attributes
    ----------
    targets
        For the plain file: each target's labels, by host. ``instance`` is no address, so a series outlasts a restart.
    namespace, selector, scrape
        For the PodMonitor: its pods, and the fields of its endpoint that find the port and set the labels.
    config
        Further fields of the job in the plain file.
    """

    name: str
    role: str
    endpoint: MetricsEndpoint
    targets: Mapping[str, Mapping[str, str]]
    namespace: str
    selector: Mapping[str, str]
    scrape: Manifest
    uses_tls: bool = False
    params: Mapping[str, list[str]] = field(default_factory=dict)
    config: Manifest = field(default_factory=dict)


def _copy(source: str, label: str, regex: str = "(.*)", replacement: str = "$1") -> Manifest:
    return {"sourceLabels": [_POD + source], "regex": regex, "targetLabel": label, "replacement": replacement}


def _set(labels: Mapping[str, str]) -> list[Manifest]:
    return [{"targetLabel": label, "replacement": value} for label, value in labels.items()]


def _get_pod_labels(namespace: str, pod: str, container: str) -> dict[str, str]:
    return {"namespace": namespace, "pod": pod, "instance": pod, "container": container}


def _get_replica_labels(replica: ChainReplica, client: ChainClient) -> dict[str, str]:
    return _get_pod_labels(NAMESPACE, replica.pod, client.name) | {
        "node": replica.machine,
        "workload": replica.workload.name,
        "replica": replica.name,
        "network": replica.network,
    }


def _get_service_name(replica: ChainReplica) -> str:
    return f"metrics-{replica.name}"


def _build_client_job(
    replicas: Sequence[ChainReplica], client: ChainClient, endpoint: MetricsEndpoint
) -> _Job:
    role = replicas[0].role
    targets = {
        f"{_get_service_name(replica)}.{NAMESPACE}.svc.cluster.local": _get_replica_labels(replica, client)
        for replica in replicas
    }
    # The operator itself sets `namespace`, `pod` and `container`.
    relabelings = [
        _copy("name", "instance"),
        _copy("node_name", "node"),
        _copy(f"label_{WORKLOAD_LABEL.replace('/', '_')}", "workload"),
        _copy("name", "replica", "(.*)-0"),
        _copy(f"label_{chains.NETWORK_LABEL.replace('/', '_')}", "network", "(.*?)(-[0-9a-f]{8})?"),
    ]
    scrape = {"port": endpoint.port_name, "relabelings": relabelings}
    return _Job(
        endpoint.program,
        role,
        endpoint,
        targets,
        namespace=NAMESPACE,
        selector=chains.build_labels(role),
        scrape=scrape,
    )


def _build_exporter_job(replica: ChainReplica, endpoint: MetricsEndpoint, namespace: str) -> _Job:
    """The series of the user's exporter get the labels of the replica that it polls."""
    name = f"{endpoint.program}-{replica.name}"
    labels = _get_replica_labels(replica, replica.deployment.containers[0])
    scrape = {"relabelings": [_copy("ip", "__address__", "(.+)", f"$1:{endpoint.port}"), *_set(labels)]}
    targets = {f"{name}.{namespace}.svc.cluster.local": labels}
    return _Job(
        name, replica.role, endpoint, targets, namespace=namespace, selector={ROLE_LABEL: name}, scrape=scrape
    )


def _build_vault_job(pods: Sequence[str]) -> _Job:
    """The certificate is not verified, because its CA is in another namespace. The request carries no credential."""
    targets = {vault.get_pod_hostname(pod): _get_pod_labels(vault.NAMESPACE, pod, "vault") for pod in pods}
    relabelings = [_copy("name", "instance"), _copy("node_name", "node")]
    scrape = {"port": vault.METRICS.port_name, "relabelings": relabelings}
    params = {"format": ["prometheus"]}
    return _Job(
        "vault",
        "vault",
        vault.METRICS,
        targets,
        namespace=vault.NAMESPACE,
        selector=vault.LABELS,
        scrape=scrape,
        uses_tls=True,
        params=params,
    )


def _list_node_targets(machines: Sequence[Machine]) -> dict[str, dict[str, str]]:
    return {
        f"[{machine.address}]" if ":" in machine.address else machine.address: dict.fromkeys(
            ("node", "instance"), machine.name
        )
        for machine in machines
    }


def _redirect_to_node(port: int) -> list[Manifest]:
    """Return the relabelings that turn a pod into a port of its node. Prometheus merges the targets that are equal."""
    return [
        _copy("host_ip", "__address__", "(.+)", f"$1:{port}"),
        _copy("host_ip", "__address__", "(.*:.*)", f"[$1]:{port}"),
        _copy("node_name", "node"),
        _copy("node_name", "instance"),
        {"regex": "namespace|pod|container", "action": "labeldrop"},
    ]


def _build_kubelet_job(machines: Sequence[Machine]) -> _Job:
    """The kubelets report the free space of the chains' volumes. On Talos, their certificates are self-signed."""
    keep = {"regex": _VOLUME_SERIES, "action": "keep"}
    scrape = {
        "authorization": {"credentials": {"name": KUBELET_READER, "key": "token"}},
        "metricRelabelings": [{"sourceLabels": ["__name__"], **keep}],
        "relabelings": _redirect_to_node(_KUBELET.port),
    }
    config = {
        "authorization": {"credentials_file": _OWN_TOKEN_FILE},
        "metric_relabel_configs": [{"source_labels": ["__name__"], **keep}],
    }
    return _Job(
        "kubelet",
        "kubelet",
        _KUBELET,
        _list_node_targets(machines),
        namespace=NAMESPACE,
        selector=KIND_LABELS,
        scrape=scrape,
        uses_tls=True,
        config=config,
    )


def _build_state_metrics_job(namespace: str) -> _Job:
    """The user's kube-state-metrics reports when each backup last succeeded. Its series name their own namespace."""
    name = _STATE_METRICS.program
    keep = {"regex": "kube_cronjob_.*", "action": "keep"}
    relabelings = [
        _copy("ip", "__address__", "(.+)", f"$1:{_STATE_METRICS.port}"),
        {"regex": "namespace|pod|container", "action": "labeldrop"},
        *_set({"instance": name}),
    ]
    scrape = {
        "metricRelabelings": [{"sourceLabels": ["__name__"], **keep}],
        "relabelings": relabelings,
    }
    return _Job(
        name,
        name,
        _STATE_METRICS,
        {f"{name}.{namespace}.svc.cluster.local": {"instance": name}},
        namespace=namespace,
        selector={ROLE_LABEL: name},
        scrape=scrape,
        config={"metric_relabel_configs": [{"source_labels": ["__name__"], **keep}]},
    )


def _build_etcd_job(members: Sequence[Machine]) -> _Job:
    """etcd is no pod on Talos. It runs on the nodes of the API servers, whose pods a monitor can select."""
    relabelings = [
        {"sourceLabels": [f"{_POD}container_name"], "regex": "kube-apiserver", "action": "keep"},
        *_redirect_to_node(_ETCD.port),
    ]
    selector = {"tier": "control-plane"}
    return _Job(
        "etcd",
        "etcd",
        _ETCD,
        _list_node_targets(members),
        namespace="kube-system",
        selector=selector,
        scrape={"relabelings": relabelings},
    )


@dataclass(frozen=True)
class MonitoredCluster:
    """A cluster with `monitoring`, its chain replicas, and the etcd members whose machines meshlab configures.

    It `scrapes_kubelets` unless a run may not manage the cluster-wide role that this takes.
    """

    topology: Topology
    monitoring: Monitoring
    replicas: Sequence[ChainReplica]
    etcd: Sequence[Machine]
    scrapes_kubelets: bool = True

    @property
    def _vault_pods(self) -> list[str]:
        servers = (item for item in self.topology.workloads if item.role == "vault" and item.machines)
        return vault.list_pod_names(next((item.replicas for item in servers), 0))

    def build_rules(self) -> dict[str, Any]:
        """Return the content of a rule file."""
        pods = [f"{vault.NAMESPACE}/{pod}" for pod in self._vault_pods]
        return {"groups": build_rule_groups(self.topology, self.replicas, pods, self.etcd)}

    def build_scrape_config(self) -> dict[str, Any]:
        """Return a whole configuration file for a Prometheus that runs in the cluster."""
        configs = [self._build_job_config(job) for job in self._list_jobs()]
        # Prometheus accepts a pattern that matches no file yet.
        return {"rule_files": [RULES_FILE, f"{CERTIFICATE_FILE}*"], "scrape_configs": configs}

    def build_certificate_rules(self, expiry: str) -> tuple[Manifest, Manifest] | None:
        """Return the rule file and the PrometheusRule that record a certificate's expiry; None without Vault."""
        rules = {"groups": [build_certificate_group(self.topology.name, expiry)]}
        return (
            (rules, self._build_object("PrometheusRule", "certificate", rules)) if self._vault_pods else None
        )

    def build_kubelet_access(self) -> list[Manifest]:
        """Return the objects that give the kubelets' monitor a token which can only read their metrics."""
        if not (self.scrapes_kubelets and self.replicas):
            return []
        group, namespace = "rbac.authorization.k8s.io", self.monitoring.namespace
        metadata = {"name": KUBELET_READER, "labels": dict(LABELS)}
        annotations = {"kubernetes.io/service-account.name": KUBELET_READER}
        return [
            {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata | {"namespace": namespace}},
            {
                "apiVersion": "v1",
                "kind": "Secret",
                "metadata": metadata | {"namespace": namespace, "annotations": annotations},
                "type": "kubernetes.io/service-account-token",
            },
            {
                "apiVersion": f"{group}/v1",
                "kind": "ClusterRole",
                "metadata": metadata,
                "rules": [{"apiGroups": [""], "resources": ["nodes/metrics"], "verbs": ["get"]}],
            },
            {
                "apiVersion": f"{group}/v1",
                "kind": "ClusterRoleBinding",
                "metadata": metadata,
                "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": KUBELET_READER},
                "subjects": [{"kind": "ServiceAccount", "name": KUBELET_READER, "namespace": namespace}],
            },
        ]

    def _build_job_config(self, job: _Job) -> dict[str, Any]:
        config: dict[str, Any] = {
            "job_name": f"meshlab-{job.name}",
            "scrape_interval": f"{SCRAPE_INTERVAL_S}s",
            "metrics_path": job.endpoint.path,
            **job.config,
        }
        if job.params:
            config["params"] = dict(job.params)
        if job.uses_tls:
            config |= {"scheme": "https", "tls_config": {"insecure_skip_verify": True}}
        config["static_configs"] = [
            {"targets": [f"{host}:{job.endpoint.port}"], "labels": {**self._get_labels(job), **labels}}
            for host, labels in job.targets.items()
        ]
        return config

    def build_services(self) -> list[Manifest]:
        """Return a Service for each replica that serves metrics. It only gives the pod a name, Ready or not."""
        return [
            {
                "apiVersion": "v1",
                "kind": "Service",
                "metadata": {
                    "name": _get_service_name(replica),
                    "namespace": NAMESPACE,
                    "labels": dict(LABELS),
                },
                "spec": {
                    "clusterIP": "None",
                    "publishNotReadyAddresses": True,
                    "selector": {"statefulset.kubernetes.io/pod-name": replica.pod},
                },
            }
            for replica in self.replicas
            if not replica.deployment.exporter
        ]

    def build_operator_objects(self) -> list[Manifest]:
        """Return the PodMonitors, and then the PrometheusRule."""
        objects = []
        for job in self._list_jobs():
            endpoint = {
                "path": job.endpoint.path,
                "interval": f"{SCRAPE_INTERVAL_S}s",
                **({"params": dict(job.params)} if job.params else {}),
                **({"scheme": "https", "tlsConfig": {"insecureSkipVerify": True}} if job.uses_tls else {}),
                **job.scrape,
                "relabelings": [*job.scrape["relabelings"], *_set(self._get_labels(job))],
            }
            spec = {
                "namespaceSelector": {"matchNames": [job.namespace]},
                "selector": {"matchLabels": dict(job.selector)},
                "podMetricsEndpoints": [endpoint],
            }
            objects.append(self._build_object("PodMonitor", job.name, spec))
        return [*objects, self._build_object("PrometheusRule", "alerts", self.build_rules())]

    def _list_jobs(self) -> list[_Job]:
        clients = {client.program: client for item in self.replicas for client in item.deployment.containers}
        jobs = [
            _build_client_job(
                [item for item in self.replicas if program in item.deployment.programs],
                client,
                client.metrics,
            )
            for program, client in clients.items()
            if client.metrics
        ]
        jobs += [
            _build_exporter_job(replica, replica.deployment.exporter, self.monitoring.namespace)
            for replica in self.replicas
            if replica.deployment.exporter and has_metrics(replica)
        ]
        jobs += [_build_vault_job(self._vault_pods), _build_etcd_job(self.etcd)]
        if self.scrapes_kubelets:
            names = dict.fromkeys(replica.machine for replica in self.replicas)
            jobs.append(_build_kubelet_job([self.topology.machine(name) for name in names]))
        if self.topology.backups:
            jobs.append(_build_state_metrics_job(self.monitoring.namespace))
        return [job for job in jobs if job.targets]

    def _get_labels(self, job: _Job) -> dict[str, str]:
        return {CLUSTER_LABEL: self.topology.name, "job": format_job(job.role)}

    def _build_object(self, kind: str, name: str, spec: Manifest) -> Manifest:
        labels = LABELS | dict(self.monitoring.labels)
        metadata = {"name": f"meshlab-{name}", "namespace": self.monitoring.namespace, "labels": labels}
        return {"apiVersion": API_VERSION, "kind": kind, "metadata": metadata, "spec": spec}
