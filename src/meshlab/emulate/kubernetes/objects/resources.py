"""The Kubernetes API resources that the emulator serves, with their names, scope, verbs and subresources."""

from dataclasses import dataclass

ALL_VERBS = ("create", "delete", "deletecollection", "get", "list", "patch", "update", "watch")


@dataclass(frozen=True)
class ApiResource:
    """One resource of an API group version.

    ``subresources`` holds (name, verbs, (group, version, kind)) entries for discovery. ``storage`` is set for a
    resource that is a view of another, such as events.k8s.io. It holds the (group, plural) of the stored
    resource.
    """

    group: str
    version: str
    plural: str
    kind: str
    namespaced: bool = True
    singular: str = ""
    short_names: tuple[str, ...] = ()
    categories: tuple[str, ...] = ()
    verbs: tuple[str, ...] = ALL_VERBS
    subresources: tuple[tuple[str, tuple[str, ...], tuple[str, str, str]], ...] = ()
    storage: tuple[str, str] | None = None

    @property
    def api_version(self) -> str:
        """The ``apiVersion`` of its objects: ``v1`` or ``group/version``."""
        return f"{self.group}/{self.version}" if self.group else self.version

    @property
    def path(self) -> str:
        """The URL prefix of the group version, without a leading slash."""
        return f"apis/{self.group}/{self.version}" if self.group else f"api/{self.version}"

    @property
    def singular_name(self) -> str:
        """Singular lower-case name."""
        return self.singular or self.kind.lower()

    @property
    def prefix(self) -> str:
        """Key prefix of all objects of this kind."""
        group, plural = self.storage or (self.group, self.plural)
        return f"/registry/{group or 'core'}/{plural}/"

    def build_key(self, namespace: str, name: str) -> str:
        """Return the storage key of an object."""
        return f"{self.prefix}{namespace}/{name}" if self.namespaced else f"{self.prefix}{name}"

    def has_subresource(self, subresource: str) -> bool:
        return any(name == subresource for name, _, _ in self.subresources)


def _define_status(
    group: str, version: str, kind: str
) -> tuple[tuple[str, tuple[str, ...], tuple[str, str, str]], ...]:
    return (("status", ("get", "patch", "update"), (group, version, kind)),)


_SCALE_SUBRESOURCE = ("scale", ("get", "patch", "update"), ("autoscaling", "v1", "Scale"))


def _define_workload(plural: str, kind: str, short_name: str, *, scale: bool = True) -> ApiResource:
    subresources = _define_status("apps", "v1", kind) + ((_SCALE_SUBRESOURCE,) if scale else ())
    return ApiResource(
        "apps", "v1", plural, kind, short_names=(short_name,), categories=("all",), subresources=subresources
    )


def _define_rbac(plural: str, kind: str, namespaced: bool) -> ApiResource:
    return ApiResource("rbac.authorization.k8s.io", "v1", plural, kind, namespaced)


def _define_review(group: str, plural: str, kind: str, namespaced: bool = False) -> ApiResource:
    return ApiResource(group, "v1", plural, kind, namespaced, verbs=("create",))


_POD_SUBRESOURCES = (
    ("attach", ("create", "get"), ("", "v1", "PodAttachOptions")),
    ("binding", ("create",), ("", "v1", "Binding")),
    ("ephemeralcontainers", ("get", "patch", "update"), ("", "v1", "Pod")),
    ("eviction", ("create",), ("policy", "v1", "Eviction")),
    ("exec", ("create", "get"), ("", "v1", "PodExecOptions")),
    ("log", ("get",), ("", "v1", "Pod")),
    ("portforward", ("create", "get"), ("", "v1", "PodPortForwardOptions")),
    ("proxy", ("create", "delete", "get", "patch", "update"), ("", "v1", "PodProxyOptions")),
    *_define_status("", "v1", "Pod"),
)
_SERVICE_SUBRESOURCES = (
    ("proxy", ("create", "delete", "get", "patch", "update"), ("", "v1", "ServiceProxyOptions")),
    *_define_status("", "v1", "Service"),
)

RESOURCES: tuple[ApiResource, ...] = (
    ApiResource("", "v1", "configmaps", "ConfigMap", short_names=("cm",)),
    ApiResource("", "v1", "endpoints", "Endpoints", short_names=("ep",), singular="endpoints"),
    ApiResource("", "v1", "events", "Event", short_names=("ev",)),
    ApiResource("", "v1", "limitranges", "LimitRange", short_names=("limits",)),
    ApiResource(
        "",
        "v1",
        "namespaces",
        "Namespace",
        False,
        short_names=("ns",),
        verbs=tuple(v for v in ALL_VERBS if v != "deletecollection"),
        subresources=(
            ("finalize", ("update",), ("", "v1", "Namespace")),
            *_define_status("", "v1", "Namespace"),
        ),
    ),
    ApiResource(
        "",
        "v1",
        "nodes",
        "Node",
        False,
        short_names=("no",),
        subresources=(
            ("proxy", ("create", "delete", "get", "patch", "update"), ("", "v1", "NodeProxyOptions")),
            *_define_status("", "v1", "Node"),
        ),
    ),
    ApiResource(
        "",
        "v1",
        "persistentvolumeclaims",
        "PersistentVolumeClaim",
        short_names=("pvc",),
        subresources=_define_status("", "v1", "PersistentVolumeClaim"),
    ),
    ApiResource(
        "",
        "v1",
        "persistentvolumes",
        "PersistentVolume",
        False,
        short_names=("pv",),
        subresources=_define_status("", "v1", "PersistentVolume"),
    ),
    ApiResource(
        "", "v1", "pods", "Pod", short_names=("po",), categories=("all",), subresources=_POD_SUBRESOURCES
    ),
    ApiResource(
        "",
        "v1",
        "resourcequotas",
        "ResourceQuota",
        short_names=("quota",),
        subresources=_define_status("", "v1", "ResourceQuota"),
    ),
    ApiResource("", "v1", "secrets", "Secret"),
    ApiResource(
        "",
        "v1",
        "serviceaccounts",
        "ServiceAccount",
        short_names=("sa",),
        subresources=(("token", ("create",), ("authentication.k8s.io", "v1", "TokenRequest")),),
    ),
    ApiResource(
        "",
        "v1",
        "services",
        "Service",
        short_names=("svc",),
        categories=("all",),
        subresources=_SERVICE_SUBRESOURCES,
    ),
    ApiResource("apps", "v1", "controllerrevisions", "ControllerRevision"),
    _define_workload("daemonsets", "DaemonSet", "ds", scale=False),
    _define_workload("deployments", "Deployment", "deploy"),
    _define_workload("replicasets", "ReplicaSet", "rs"),
    _define_workload("statefulsets", "StatefulSet", "sts"),
    _define_review("authentication.k8s.io", "selfsubjectreviews", "SelfSubjectReview"),
    _define_review("authentication.k8s.io", "tokenreviews", "TokenReview"),
    _define_review("authorization.k8s.io", "localsubjectaccessreviews", "LocalSubjectAccessReview", True),
    _define_review("authorization.k8s.io", "selfsubjectaccessreviews", "SelfSubjectAccessReview"),
    _define_review("authorization.k8s.io", "selfsubjectrulesreviews", "SelfSubjectRulesReview"),
    _define_review("authorization.k8s.io", "subjectaccessreviews", "SubjectAccessReview"),
    ApiResource(
        "batch",
        "v1",
        "cronjobs",
        "CronJob",
        short_names=("cj",),
        categories=("all",),
        subresources=_define_status("batch", "v1", "CronJob"),
    ),
    ApiResource(
        "batch", "v1", "jobs", "Job", categories=("all",), subresources=_define_status("batch", "v1", "Job")
    ),
    ApiResource("coordination.k8s.io", "v1", "leases", "Lease"),
    ApiResource("discovery.k8s.io", "v1", "endpointslices", "EndpointSlice"),
    ApiResource("events.k8s.io", "v1", "events", "Event", short_names=("ev",), storage=("", "events")),
    ApiResource("networking.k8s.io", "v1", "networkpolicies", "NetworkPolicy", short_names=("netpol",)),
    ApiResource(
        "policy",
        "v1",
        "poddisruptionbudgets",
        "PodDisruptionBudget",
        short_names=("pdb",),
        subresources=_define_status("policy", "v1", "PodDisruptionBudget"),
    ),
    _define_rbac("clusterrolebindings", "ClusterRoleBinding", False),
    _define_rbac("clusterroles", "ClusterRole", False),
    _define_rbac("rolebindings", "RoleBinding", True),
    _define_rbac("roles", "Role", True),
    ApiResource("scheduling.k8s.io", "v1", "priorityclasses", "PriorityClass", False, short_names=("pc",)),
    ApiResource("storage.k8s.io", "v1", "storageclasses", "StorageClass", False, short_names=("sc",)),
    ApiResource("storage.k8s.io", "v1", "csidrivers", "CSIDriver", False),
    ApiResource("storage.k8s.io", "v1", "csinodes", "CSINode", False),
    ApiResource(
        "storage.k8s.io",
        "v1",
        "volumeattachments",
        "VolumeAttachment",
        False,
        subresources=_define_status("storage.k8s.io", "v1", "VolumeAttachment"),
    ),
)

RESOURCES_BY_PATH: dict[tuple[str, str, str], ApiResource] = {
    (resource.group, resource.version, resource.plural): resource for resource in RESOURCES
}
RESOURCES_BY_KIND: dict[tuple[str, str], ApiResource] = {
    (resource.api_version, resource.kind): resource for resource in RESOURCES
}


def list_stored_resources() -> list[ApiResource]:
    """Return the persisted resources, one per storage prefix."""
    return [resource for resource in RESOURCES if "list" in resource.verbs and resource.storage is None]


def list_api_groups() -> list[str]:
    """Return the named API groups in the order kubectl lists them."""
    return sorted({resource.group for resource in RESOURCES if resource.group})


def get_resource_by_kind(api_version: str, kind: str) -> ApiResource:
    """Return the resource for a manifest's ``apiVersion`` and ``kind``.

    Raises
    ------
    KeyError
        The kind is not served.
    """
    return RESOURCES_BY_KIND[(api_version, kind)]


def get_resource(plural: str) -> ApiResource:
    """Return the resource with this plural name, ignoring views of other resources."""
    return next(resource for resource in RESOURCES if resource.plural == plural and resource.storage is None)
