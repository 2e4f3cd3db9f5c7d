"""The objects an API server creates at startup: namespaces, roles, priority classes and the ``kubernetes`` Service."""

from meshlab.emulate.kubernetes.objects.resources import get_resource_by_kind
from meshlab.emulate.kubernetes.objects.status import ApiError, Object
from meshlab.emulate.kubernetes.storage.ownership import WriteOptions
from meshlab.emulate.kubernetes.storage.registry import ObjectRegistry

NAMESPACES = ("default", "kube-system", "kube-public", "kube-node-lease")
_RBAC_API_VERSION = "rbac.authorization.k8s.io/v1"
_READ_VERBS = ["get", "list", "watch"]
_WRITE_VERBS = ["create", "delete", "deletecollection", "patch", "update"]
_VIEW_RULES = [
    {
        "apiGroups": [""],
        "verbs": _READ_VERBS,
        "resources": [
            "configmaps",
            "endpoints",
            "persistentvolumeclaims",
            "pods",
            "pods/log",
            "pods/status",
            "services",
            "serviceaccounts",
            "events",
            "namespaces",
        ],
    },
    {"apiGroups": ["apps"], "verbs": _READ_VERBS, "resources": ["*"]},
    {
        "apiGroups": ["batch", "policy", "networking.k8s.io", "discovery.k8s.io"],
        "verbs": _READ_VERBS,
        "resources": ["*"],
    },
]
_EDIT_RULES = [
    {
        "apiGroups": [""],
        "verbs": _WRITE_VERBS + _READ_VERBS,
        "resources": [
            "configmaps",
            "endpoints",
            "persistentvolumeclaims",
            "pods",
            "pods/eviction",
            "pods/proxy",
            "pods/portforward",
            "secrets",
            "services",
            "services/proxy",
            "serviceaccounts",
            "serviceaccounts/token",
            "events",
        ],
    },
    {
        "apiGroups": ["apps", "batch", "policy", "networking.k8s.io"],
        "verbs": _WRITE_VERBS + _READ_VERBS,
        "resources": ["*"],
    },
]
_ROLES: dict[str, list[Object]] = {
    "cluster-admin": [
        {"apiGroups": ["*"], "resources": ["*"], "verbs": ["*"]},
        {"nonResourceURLs": ["*"], "verbs": ["*"]},
    ],
    "admin": [
        *_VIEW_RULES,
        *_EDIT_RULES,
        {
            "apiGroups": ["rbac.authorization.k8s.io"],
            "verbs": _WRITE_VERBS + _READ_VERBS,
            "resources": ["roles", "rolebindings"],
        },
    ],
    "edit": [*_VIEW_RULES, *_EDIT_RULES],
    "view": _VIEW_RULES,
    "system:auth-delegator": [
        {"apiGroups": ["authentication.k8s.io"], "resources": ["tokenreviews"], "verbs": ["create"]},
        {"apiGroups": ["authorization.k8s.io"], "resources": ["subjectaccessreviews"], "verbs": ["create"]},
    ],
    "system:basic-user": [
        {
            "apiGroups": ["authorization.k8s.io"],
            "resources": ["selfsubjectaccessreviews", "selfsubjectrulesreviews"],
            "verbs": ["create"],
        },
        {"apiGroups": ["authentication.k8s.io"], "resources": ["selfsubjectreviews"], "verbs": ["create"]},
    ],
    "system:discovery": [
        {
            "nonResourceURLs": [
                "/api",
                "/api/*",
                "/apis",
                "/apis/*",
                "/healthz",
                "/livez",
                "/openapi",
                "/openapi/*",
                "/readyz",
                "/version",
                "/version/",
            ],
            "verbs": ["get"],
        },
    ],
}
# ClusterRole -> the group that it is bound to.
_BINDINGS = {
    "cluster-admin": "system:masters",
    "system:basic-user": "system:authenticated",
    "system:discovery": "system:authenticated",
}
_PRIORITIES = {"system-cluster-critical": 2000000000, "system-node-critical": 2000001000}


def build_manifests(service_address: str, endpoints: list[str], port: int) -> list[Object]:
    """Build the bootstrap manifests in creation order."""
    manifests: list[Object] = [
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}} for name in NAMESPACES
    ]
    labels = {"kubernetes.io/bootstrapping": "rbac-defaults"}
    for name, rules in _ROLES.items():
        manifests.append(
            {
                "apiVersion": _RBAC_API_VERSION,
                "kind": "ClusterRole",
                "metadata": {"name": name, "labels": labels},
                "rules": rules,
            }
        )
    for name, group in _BINDINGS.items():
        manifests.append(
            {
                "apiVersion": _RBAC_API_VERSION,
                "kind": "ClusterRoleBinding",
                "metadata": {"name": name, "labels": labels},
                "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": name},
                "subjects": [{"apiGroup": "rbac.authorization.k8s.io", "kind": "Group", "name": group}],
            }
        )
    for name, value in _PRIORITIES.items():
        manifests.append(
            {
                "apiVersion": "scheduling.k8s.io/v1",
                "kind": "PriorityClass",
                "metadata": {"name": name},
                "value": value,
            }
        )
    labels = {"component": "apiserver", "provider": "kubernetes"}
    manifests.append(
        {
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": {"name": "kubernetes", "namespace": "default", "labels": labels},
            "spec": {
                "clusterIP": service_address,
                "ports": [{"name": "https", "port": 443, "targetPort": port, "protocol": "TCP"}],
            },
        }
    )
    if endpoints:
        manifests.append(
            {
                "apiVersion": "v1",
                "kind": "Endpoints",
                "metadata": {"name": "kubernetes", "namespace": "default"},
                "subsets": [
                    {
                        "addresses": [{"ip": address} for address in endpoints],
                        "ports": [{"name": "https", "port": port, "protocol": "TCP"}],
                    }
                ],
            }
        )
    return manifests


async def create_missing(registry: ObjectRegistry, manifests: list[Object]) -> None:
    """Create the objects that do not exist yet.

    Raises
    ------
    ApiError
        Storage is unavailable, or an object was rejected.
    """
    write_options = WriteOptions(manager="kube-apiserver")
    for manifest in manifests:
        resource = get_resource_by_kind(manifest["apiVersion"], manifest["kind"])
        namespace = manifest["metadata"].get("namespace", "")
        try:
            await registry.create(resource, namespace, manifest, write_options)
        except ApiError as error:
            if error.reason not in ("AlreadyExists", "Invalid"):
                raise
