"""Authentication and authorization in the emulated Kubernetes API server: client certificates, service account
tokens, RBAC and the node authorizer.
"""

import json
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from meshlab.emulate.jwt import JwtSigner
from meshlab.emulate.kubernetes.objects import status
from meshlab.emulate.kubernetes.objects.resources import get_resource
from meshlab.emulate.kubernetes.objects.status import ApiError, Object
from meshlab.emulate.kubernetes.storage.registry import ObjectRegistry

MASTERS_GROUP = "system:masters"

TOKEN_ISSUER = "https://kubernetes.default.svc.cluster.local"
"""The ``iss`` claim of service account tokens, and their default audience."""
_TRUSTED_USERS = {"system:kube-controller-manager", "system:kube-scheduler", "system:apiserver"}
HEALTH_PATHS = ("livez", "readyz", "healthz")
"""The health endpoints, which every authenticated user may read."""


@dataclass(frozen=True)
class KubeUser:
    """An authenticated user."""

    name: str
    groups: tuple[str, ...] = ()
    extra: Mapping[str, list[str]] = field(default_factory=dict)
    uid: str = ""

    @property
    def trusted(self) -> bool:
        """Whether the user bypasses RBAC, as administrators and control-plane components do."""
        return self.name in _TRUSTED_USERS or MASTERS_GROUP in self.groups

    @property
    def info(self) -> Object:
        """The UserInfo object used in reviews."""
        user_info: Object = {"username": self.name, "groups": list(self.groups)}
        if self.uid:
            user_info["uid"] = self.uid
        if self.extra:
            user_info["extra"] = dict(self.extra)
        return user_info


def authenticate_certificate(certificate: Mapping[str, Any] | None) -> KubeUser | None:
    """Return the user of a verified client certificate. The CN is the name and each O is a group."""
    if not certificate:
        return None
    name = ""
    groups = []
    for part in certificate.get("subject", ()):
        for key, value in part:
            if key == "commonName":
                name = value
            elif key == "organizationName":
                groups.append(value)
    return KubeUser(name, (*groups, "system:authenticated")) if name else None


def impersonate(user: KubeUser, name: str, groups: Iterable[str]) -> KubeUser:
    """Return the user named by ``Impersonate-User``, or ``user`` if the name is empty.

    Raises
    ------
    ApiError
        403 if ``user`` is not an administrator.
    """
    if not name:
        return user
    if MASTERS_GROUP not in user.groups:
        message = (
            f'User "{user.name}" cannot impersonate resource "users" in API group "" at the cluster scope'
        )
        raise status.forbidden("users", "", name, message)
    return KubeUser(name, tuple(dict.fromkeys((*groups, "system:authenticated"))))


class ServiceAccountTokens:
    """Service-account tokens: JSON Web Tokens signed with the cluster's service-account key (RSA or P-256).

    Parameters
    ----------
    key
        The private key, PEM. All API servers of a cluster share it.
    """

    def __init__(self, key: bytes) -> None:
        self._signer = JwtSigner(key)

    def issue(
        self,
        account: Object,
        audiences: list[str] | None,
        lifetime_s: int,
        bound_object: Object | None = None,
    ) -> tuple[str, float]:
        """Return a new service account token and its expiry in Unix seconds."""
        now = int(time.time())
        namespace = account["metadata"]["namespace"]
        name = account["metadata"]["name"]
        kube_claims: Object = {
            "namespace": namespace,
            "serviceaccount": {"name": name, "uid": account["metadata"]["uid"]},
        }
        if bound_object:
            kube_claims[bound_object["kind"].lower()] = {
                "name": bound_object["name"],
                "uid": bound_object.get("uid", ""),
            }
        claims = {
            "aud": audiences or [TOKEN_ISSUER],
            "exp": now + lifetime_s,
            "iat": now,
            "nbf": now,
            "iss": TOKEN_ISSUER,
            "sub": f"system:serviceaccount:{namespace}:{name}",
            "kubernetes.io": kube_claims,
        }
        return self._signer.sign(claims), now + lifetime_s

    def match_audiences(self, token: str, requested: Iterable[str]) -> list[str]:
        """Return the requested audiences that a valid token includes. With none requested, match the issuer."""
        return sorted((set(requested) or {TOKEN_ISSUER}) & set(self._signer.verify(token)["aud"]))

    async def authenticate(
        self, token: str, registry: ObjectRegistry, audiences: Iterable[str] = ()
    ) -> KubeUser | None:
        """Return the token's user, or None if the token is invalid or expired or its service account was deleted."""
        claims = self._signer.verify(token)
        try:
            kube_claims = claims["kubernetes.io"]
            namespace, account = kube_claims["namespace"], kube_claims["serviceaccount"]
        except KeyError, TypeError:
            return None
        if claims["iss"] != TOKEN_ISSUER or claims["exp"] < time.time():
            return None
        if not self.match_audiences(token, audiences):
            return None
        stored_account = await registry.find(get_resource("serviceaccounts"), namespace, account["name"])
        if stored_account is None or stored_account["metadata"]["uid"] != account["uid"]:
            return None
        extra = {}
        if "pod" in kube_claims:
            extra["authentication.kubernetes.io/pod-name"] = [kube_claims["pod"]["name"]]
            extra["authentication.kubernetes.io/pod-uid"] = [kube_claims["pod"]["uid"]]
        groups = ("system:serviceaccounts", f"system:serviceaccounts:{namespace}", "system:authenticated")
        return KubeUser(claims["sub"], groups, extra, account["uid"])


@dataclass(frozen=True)
class AccessAttributes:
    """The attributes of a request that authorization is based on."""

    verb: str
    group: str = ""
    resource: str = ""
    namespace: str = ""
    name: str = ""
    path: str = ""
    """The URL path of a non-resource request. Empty for resource requests."""
    selector: str = ""
    """The field selector of a list or watch."""


class Authorizer:
    """Authorization by the stored RBAC roles and bindings."""

    def __init__(self, registry: ObjectRegistry) -> None:
        self._registry = registry

    async def is_allowed(self, user: KubeUser, access: AccessAttributes) -> bool:
        if user.trusted:
            return True
        if access.path and access.path.startswith(("/api", "/openapi", "/version")) and access.verb == "get":
            return True
        if access.resource.startswith(("selfsubject",)) and access.verb == "create":
            return True
        if "system:nodes" in user.groups and await _is_node_allowed(user.name, access, self._registry):
            return True
        rules = await self.list_rules(user, access.namespace)
        return any(_rule_allows(rule, access) for rule in rules)

    async def authorize(self, user: KubeUser, access: AccessAttributes) -> None:
        """Raise a 403 ``ApiError`` unless the user is allowed this access."""
        if not await self.is_allowed(user, access):
            raise build_forbidden_error(user, access)

    async def authorize_grant(self, user: KubeUser, access: AccessAttributes, body: Any) -> None:
        """Require the ``escalate`` verb to write a role, and ``bind`` to write a binding. Ignore other objects.

        This is stricter than Kubernetes, which also lets users grant permissions that they already hold.
        """
        if user.trusted or access.group != "rbac.authorization.k8s.io":
            return
        if not access.resource.endswith("bindings"):
            await self.authorize(user, replace(access, verb="escalate"))
            return
        role = (body.get("roleRef") if isinstance(body, dict) else None) or {}
        role_resource = "roles" if role.get("kind") == "Role" else "clusterroles"
        await self.authorize(
            user, replace(access, verb="bind", resource=role_resource, name=role.get("name", ""))
        )

    async def list_rules(self, user: KubeUser, namespace: str) -> list[Object]:
        """Return all rules that apply to a user in a namespace."""
        rules: list[Object] = []
        for plural, scope in (("clusterrolebindings", ""), ("rolebindings", namespace)):
            if plural == "rolebindings" and not namespace:
                continue
            bindings = await self._list_cached(plural, scope)
            for binding in bindings:
                if any(_subject_matches(subject, user, binding) for subject in binding.get("subjects") or ()):
                    rules += await self._get_role_rules(binding["roleRef"], namespace)
        return rules

    async def _list_cached(self, plural: str, namespace: str) -> list[Object]:
        listing = await self._registry.list(get_resource(plural), namespace, lambda _: True, cached=True)
        items: list[Object] = listing["items"]
        return items

    async def _get_role_rules(self, reference: Object, namespace: str) -> list[Object]:
        plural = "clusterroles" if reference["kind"] == "ClusterRole" else "roles"
        for role in await self._list_cached(plural, namespace if plural == "roles" else ""):
            if role["metadata"]["name"] == reference["name"]:
                rules: list[Object] = role.get("rules") or []
                return rules
        return []


def _subject_matches(subject: Object, user: KubeUser, binding: Object) -> bool:
    kind = subject.get("kind")
    name = subject.get("name", "")
    if kind == "User":
        return bool(name == user.name)
    if kind == "Group":
        return name in user.groups
    namespace = subject.get("namespace") or binding["metadata"].get("namespace", "")
    return user.name == f"system:serviceaccount:{namespace}:{name}"


def _rule_allows(rule: Object, access: AccessAttributes) -> bool:
    def includes(field: str, value: str) -> bool:
        allowed_values = rule.get(field) or ()
        return "*" in allowed_values or value in allowed_values

    if not includes("verbs", access.verb):
        return False
    if access.path:
        urls = rule.get("nonResourceURLs") or ()
        return any(
            url == access.path or (url.endswith("*") and access.path.startswith(url[:-1])) for url in urls
        )
    if not includes("apiGroups", access.group):
        return False
    subresource = access.resource.partition("/")[2]
    if not includes("resources", access.resource) and not (
        subresource and f"*/{subresource}" in (rule.get("resources") or ())
    ):
        return False
    names = rule.get("resourceNames")
    return not names or access.name in names


def build_forbidden_error(user: KubeUser, access: AccessAttributes) -> ApiError:
    """Build the 403 error for a request that RBAC denies."""
    if access.path:
        return ApiError(
            403,
            "Forbidden",
            f'forbidden: User "{user.name}" cannot {access.verb} path "{access.path}"',
            details={},
        )
    scope = f' in the namespace "{access.namespace}"' if access.namespace else " at the cluster scope"
    resource = f'resource "{access.resource}" in API group "{access.group}"'
    message = f'User "{user.name}" cannot {access.verb} {resource}{scope}'
    return status.forbidden(access.resource.partition("/")[0], access.group, access.name, message)


_NODE_CREATABLE_RESOURCES = ("events", "pods", "nodes", "leases")
"""NodeRestriction admission decides which of these objects a particular node may create."""
_NODE_OBJECT_VERBS = {
    "nodes": ("get", "update", "patch"),
    "nodes/status": ("update", "patch"),
    "leases": ("get", "update", "patch"),
}
_POD_OBJECT_VERBS = {
    "pods": ("get", "delete"),
    "pods/status": ("update", "patch"),
    "secrets": ("get",),
    "configmaps": ("get",),
    "persistentvolumeclaims": ("get",),
    "serviceaccounts/token": ("create",),
}


async def _is_node_allowed(user: str, access: AccessAttributes, registry: ObjectRegistry) -> bool:
    """Authorize a kubelet (``system:node:NAME``) for its node's objects and those that its pods reference.

    This is stricter than Kubernetes: it allows only the resources that the emulated kubelet uses.

    Source: kubernetes v1.36, ``plugin/pkg/auth/authorizer/node`` and ``plugin/pkg/admission/noderestriction``.
    """
    node = user.removeprefix("system:node:")
    if access.resource == "leases" and access.namespace != "kube-node-lease":
        return False
    if access.resource in _NODE_CREATABLE_RESOURCES and access.verb == "create":
        return True
    if access.resource == "events":
        return access.verb in ("update", "patch")
    if access.resource == "pods" and access.verb in ("list", "watch"):
        return f"spec.nodeName={node}" in access.selector.split(",")
    if access.resource == "persistentvolumes" and access.verb == "get":
        claim = (await registry.get(get_resource(access.resource), "", access.name))["spec"].get("claimRef")
        if not claim:
            return False
        access = replace(
            access, resource="persistentvolumeclaims", namespace=claim["namespace"], name=claim["name"]
        )
    if access.verb in _NODE_OBJECT_VERBS.get(access.resource, ()):
        return access.name == node
    if access.verb not in _POD_OBJECT_VERBS.get(access.resource, ()):
        return False
    pods = (await registry.list(get_resource("pods"), access.namespace, lambda _: True))["items"]
    if access.resource.startswith("pods"):  # Allow a deleted pod, so that the kubelet gets a 404.
        return all(
            pod["spec"].get("nodeName") == node for pod in pods if pod["metadata"]["name"] == access.name
        )
    # An approximation: a pod references the object if its spec contains the quoted name anywhere.
    pod_specs = (json.dumps(pod["spec"]) for pod in pods if pod["spec"].get("nodeName") == node)
    return any(json.dumps(access.name) in spec for spec in pod_specs)
