"""The schema of a spec's `workloads` and `applications`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any, Literal

from pydantic import BeforeValidator, Field, WithJsonSchema, field_validator

from meshlab.base.units import parse_kubernetes_quantity
from meshlab.model.components import Controller
from meshlab.model.components.workload import AbandonedRequests, Connections, Queueing, Survives
from meshlab.model.constraints import ContainerType, RequestRuleType, VolumeType
from meshlab.model.profiles import PROFILES
from meshlab.model.profiles.table import list_node_modes
from meshlab.model.spec.schemas.base import Name, SpecModel
from meshlab.model.spec.schemas.chains import (
    ArgumentMap,
    ExposureSpec,
    ExtraPorts,
    Files,
    InitialDataSpec,
    ProxySpec,
    RequestRate,
    Retries,
)
from meshlab.model.spec.schemas.component import ComponentSpec
from meshlab.model.spec.schemas.constraints import (
    MAX_PODS,
    AffinitySpec,
    DisruptionBudgetSpec,
    SpreadSpec,
    WebhookSpec,
)
from meshlab.model.spec.schemas.profiles import MAX_VOLUME_REPLICAS
from meshlab.model.spec.schemas.provisioning_values import Image
from meshlab.model.spec.schemas.scheduling_values import (
    Cores,
    Date,
    HostPort,
    LabelMap,
    ReplicaNames,
    Resources,
    Selector,
    Sources,
    Toleration,
)
from meshlab.model.spec.schemas.values import (
    Duration,
    DurationDistribution,
    Frequency,
    Share,
    Size,
    wrap_in_list,
)

if TYPE_CHECKING:
    Role = str
    NodeMode = str
else:
    Role = Literal[*PROFILES]
    NodeMode = Literal[*list_node_modes(), ""]


def _validate_quantity(value: Any) -> str:
    amount = parse_kubernetes_quantity(value)
    if amount is None or not 0 <= amount <= 2.0**60:
        raise ValueError(f"expected a Kubernetes quantity such as 500m or 2Gi, got {str(value)[:80]!r}")
    return str(value)


Quantity = Annotated[str, BeforeValidator(_validate_quantity), WithJsonSchema({"type": ["number", "string"]})]


class ContainerSpec(SpecModel):
    name: str = Field(description="Container name.")
    cores: Cores = Field(0.0, description="CPU request.")
    memory: Size = Field(0.0, description="Memory request.")
    cpu_limit: Cores = Field(0.0, description="CPU limit; 0: none.")
    memory_limit: Size = Field(0.0, description="Memory limit; 0: none.")
    type: ContainerType = Field(
        "app", description="`sidecar` is a native sidecar; `pod` holds pod-level resources."
    )
    injected: bool = Field(False, description="It is in the pods, but not in their template.")
    oom_killed: bool = Field(False, description="It was last terminated for lack of memory.")


class RequestRuleSpec(SpecModel):
    type: RequestRuleType = Field(description="How it restricts right-sizing.")
    source: str = Field(description="The object or setting, such as LimitRange/defaults.")
    resource: str = Field("", description="`cpu`, `memory`, or a quota's key such as `limits.cpu`.")
    container: str = Field("", description="The container that an autoscaler measures; default: all.")
    min: Quantity = Field("", description="A LimitRange's minimum.")
    max: Quantity = Field("", description="A LimitRange's maximum, or a quota's hard limit.")
    max_ratio: Quantity = Field("", description="A LimitRange's `maxLimitRequestRatio`.")
    used: Quantity = Field("", description="The used part of a quota.")
    surge: bool = Field(False, description="A rollout needs quota for one more pod.")


class VolumeSpec(SpecModel):
    name: Name = Field(description="Volume name.")
    size: Size = Field(0.0, description="Size, such as 10GiB.")
    type: VolumeType = Field("local", description="Where it can be attached; default: as its driver says.")
    shared: bool = Field(False, description="One volume for all pods.")
    driver: str = Field("", description="CSI driver, or the name of its profile, such as longhorn.")
    replicas: int = Field(0, ge=0, le=MAX_VOLUME_REPLICAS, description="Copies; 0: the driver's default.")
    medium: str = Field("", description="EBS volume type, such as gp3.")


class ApplicationSpec(ComponentSpec):
    machines: tuple[Name, ...] = Field(
        (), description="Where the pods run now, in turn; if omitted, they are scheduled."
    )
    replicas: int = Field(1, ge=0, le=MAX_PODS, description="Number of pods.")
    unscheduled: int = Field(0, ge=0, description="Replicas that are not on `machines` yet.")
    max_replicas: int = Field(0, ge=0, description="The most pods of its autoscaler or CronJob; 0: neither.")
    controller: Controller = Field("deployment", description="What creates the pods.")
    image: str = Field("", description="Container image.")
    cores: Cores = Field(0.0, description="CPU request per pod, such as 2 or 500m.")
    memory: Size = Field(0.0, description="Memory request per pod, such as 1GiB.")
    ephemeral_storage: Size = Field(0.0, description="Ephemeral storage request per pod.")
    extended_resources: Resources = Field((), description="Other requests, such as {nvidia.com/gpu: 1}.")
    storage: Size = Field(0.0, description="Data volume size per pod, such as 2TiB.")
    volume: VolumeType = Field("local", description="Type of data volume; default: as its driver says.")
    storage_driver: str = Field("", description="CSI driver of the data volume, or the name of its profile.")
    storage_replicas: int = Field(
        0, ge=0, le=MAX_VOLUME_REPLICAS, description="Copies of the data volume; 0: the driver's default."
    )
    storage_medium: str = Field("", description="EBS type of the data volume, such as gp3.")
    extra_volumes: tuple[VolumeSpec, ...] = Field((), description="Other persistent volumes.")
    namespace: Name = Field("default", description="Kubernetes namespace.")
    labels: LabelMap = Field((), description="Pod labels; default: {app: NAME}.")
    node_selector: Selector = Field("", description="Required node labels, such as disk=ssd.")
    node_affinity: tuple[Selector, ...] = Field((), description="Node selectors, one of which must match.")
    tolerations: tuple[Toleration, ...] = Field(
        (), description="Each `key[=value][:effect]`; `*`: all taints."
    )
    affinity: tuple[AffinitySpec, ...] = Field((), description="Pod affinity.")
    anti_affinity: tuple[AffinitySpec, ...] = Field((), description="Pod anti-affinity, such as [node].")
    spread: tuple[SpreadSpec, ...] = Field((), description="Topology spread constraints, such as [zone].")
    host_ports: tuple[HostPort, ...] = Field((), description="Host ports, such as 443 or 53/udp.")
    priority: int = Field(0, ge=-(2**31), lt=2**31, description="Pod priority.")
    preempts: bool = Field(True, description="May preempt pods of lower priority.")
    disruption_budget: DisruptionBudgetSpec | None = Field(None, description="PodDisruptionBudget.")
    needs: tuple[Name, ...] = Field((), description="Workloads and services that it depends on.")
    optional_needs: tuple[Name, ...] = Field(
        (), description="Dependencies that it can serve without; overrides `needs` and the profiles."
    )
    inferred_from: Sources = Field(
        (), description="Where an import found each entry of `needs`, such as {db: env DB_HOST}."
    )
    min_ready: int = Field(1, ge=1, description="Pods that must run for it to be available.")
    software: Name | Literal[""] = Field(
        "", description="Platform profile, or `none`; default: recognised by image, labels or name."
    )
    leader: Name | Literal[""] = Field("", description="Machine of the primary or leading pod.")
    part_of: Name | Literal[""] = Field("", description="Workload whose replicas these pods are.")
    cluster_dns: bool = Field(True, description="The pods resolve names through cluster DNS.")
    webhooks: tuple[WebhookSpec, ...] = Field(
        (), description="Fail-closed admission webhooks for pods that it serves; `[{}]` checks every pod."
    )
    eviction_delay: Duration = Field(300.0, description="How long a pod tolerates an unreachable node.")
    startup: Duration = Field(0.0, description="Time from scheduling to readiness; 0: unspecified.")
    grace_period: Duration = Field(0.0, description="Termination grace period, such as 5m; 0: unspecified.")
    not_ready: tuple[Name, ...] = Field((), description="Machine of each pod that runs but is not Ready.")
    not_started: tuple[Name | Literal[""], ...] = Field(
        (), description='Machine of each pod that is stuck in the phase Pending; `""` for one without a node.'
    )
    starts: Date = Field("", description="Date from which capacity plans count it; default: it runs now.")
    object: str = Field("", description="Kind and name of its controller, such as Deployment/web.")
    containers: tuple[ContainerSpec, ...] = Field(
        (), description="Requests by container, for right-sizing patches."
    )
    request_rules: tuple[RequestRuleSpec, ...] = Field((), description="What right-sizing must respect.")

    _wrap_terms = field_validator("affinity", "anti_affinity", "spread", mode="before")(wrap_in_list)


class WorkloadSpec(ApplicationSpec):
    role: Role | None = Field(None, description="Profile; requires one entry in `machines` per replica.")
    seal: Literal["shamir", "awskms", ""] = Field("", description="Vault seal type.")
    audit_devices: tuple[Literal["file", "syslog", "socket"], ...] = Field(
        (), description="Vault audit devices."
    )
    audit_storage: Size = Field(0.0, description="Size of each Vault pod's volume for rotated audit logs.")
    snapshot_storage: Size = Field(0.0, description="Size of each Vault pod's volume for Raft snapshots.")
    snapshot_every: Duration = Field(0.0, description="Vault snapshot interval, 1m or more.")
    group: Name | None = Field(None, description="Raft group that the pods form.")
    mode: NodeMode = Field("", description="Blockchain node mode; determines its resource needs.")
    storage_class: str = Field(
        "",
        max_length=253,
        pattern=r"^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$",
        description="Existing StorageClass that `--only workloads` uses instead of local volumes.",
    )
    storage_path: str = Field(
        "",
        pattern=r"^(/[\w-][\w.-]*)*/?$",
        description="Folder on the nodes that holds the local volumes of `--only workloads`; default: /var/mnt.",
    )
    replica_names: ReplicaNames = Field(
        (), description="StatefulSet name of each chain replica by machine, such as {worker-2: rpc-0}."
    )
    consensus_image: Image = Field(
        "", description="Image of Ethereum's consensus client; by default, Lighthouse."
    )
    chain_network: Name | Literal[""] = Field(
        "",
        description="Blockchain network, such as hoodi or private. The bundled sizes describe mainnet, the default.",
    )
    args: ArgumentMap = Field(
        (),
        description="Options of the chain client. `true`: no value; `false`: remove a default; a list repeats it.",
    )
    consensus_args: ArgumentMap = Field((), description="Options of the consensus client, like `args`.")
    files: Files = Field(
        (), description="Files, relative to the spec, that chain clients can read in /config."
    )
    run_as_user: int | None = Field(
        None, ge=0, lt=2**31, description="User ID of the chain clients; 0 for an image that needs root."
    )
    expose: ExposureSpec | None = Field(None, description="Opens the chain's Service outside the cluster.")
    extra_ports: ExtraPorts = Field((), description="Further APIs of the client, for the chain's Service.")
    initial_data: InitialDataSpec | None = Field(
        None, description="Archive from which an empty replica starts."
    )
    requests_per_second: RequestRate = Field(0.0, description="Peak for all replicas of a chain.")
    max_requests_per_second: RequestRate = Field(0.0, description="Limit of one chain replica, if known.")
    planned_restarts: Frequency = Field(
        0.0, description="How often each chain replica restarts, such as 12/y."
    )
    client: Name | Literal[""] = Field(
        "", description="The chain's client; default: the one that `image` names."
    )
    consensus_client: Name | Literal[""] = Field(
        "", description="The consensus client; default: the one that `consensus-image` names."
    )
    consensus_memory_share: Share = Field(
        0.0,
        description="The consensus client's share of `memory`, such as 40%. With 0, it follows the needs.",
    )
    software_faults: Frequency | None = Field(
        None,
        description="How often a fault stops every replica of one of its clients, such as 0.25/y; `0/y`: never."
        " Default: the chain's rate.",
    )
    bad_changes: Frequency | None = Field(
        None,
        description="How often a change of yours stops every replica of the Service, such as 0.5/y; `0/y`: never."
        " Default: the rate of public incidents.",
    )
    dns_outages: Frequency | None = Field(
        None,
        description="How often the DNS or global load balancer fails for all outside users, such as 0.1/y;"
        " `0/y`: never. Default: the rate of public incidents.",
    )
    service_time: DurationDistribution | None = Field(
        None, description="Time that one replica needs for a request when it is idle, such as 2ms."
    )
    request_timeout: Duration | None = Field(None, description="How long a user waits for a response.")
    survives: Survives | None = Field(
        None, description="The largest single loss that the chain must carry; default: machine."
    )
    max_load: Share | None = Field(
        None, description="Share of its limit that a replica may reach after any one loss; default: 80%."
    )
    max_latency: Duration | None = Field(
        None, description="Highest p99 of the requests after any one loss, such as 500ms; default: none."
    )
    daily_low: Share | None = Field(
        None, description="The day's lowest request rate, as a share of the peak; default: 100%."
    )
    response_size: Size | None = Field(
        None, description="Mean size of a response, such as 20KB; default: that of a small JSON object."
    )
    queueing: Queueing | None = Field(
        None, description="A replica shares its CPU among all requests (default), or takes them in order."
    )
    abandoned_requests: AbandonedRequests | None = Field(
        None, description="What a replica does with a request whose caller has left; default: finished."
    )
    request_retries: Retries | None = Field(
        None, description="How often a caller repeats a failed request, after a short backoff; default: 0."
    )
    connections: Connections | None = Field(
        None, description="Callers connect for each request (default), keep a pool, or keep one connection."
    )
    proxy: ProxySpec | None = Field(None, description="Your proxy in front of the replicas.")
