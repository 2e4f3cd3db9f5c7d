"""Authentication and authorization: client certificates, service account tokens, RBAC and the node authorizer."""

from __future__ import annotations

import json
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from meshlab.emulate.jwt import Signer
from meshlab.emulate.kubernetes.objects import status
from meshlab.emulate.kubernetes.objects.resources import resource_named
from meshlab.emulate.kubernetes.objects.status import ApiError, Object
from meshlab.emulate.kubernetes.storage.registry import Registry

MASTERS = "system:masters"
_TRUSTED_USERS = {"system:kube-controller-manager", "system:kube-scheduler", "system:apiserver"}
PROBES = ("livez", "readyz", "healthz")
"""The health endpoints, which every authenticated user may read."""


@dataclass(frozen=True)
class User:
    """An authenticated user."""

    name: str
    groups: tuple[str, ...] = ()
    extra: Mapping[str, list[str]] = field(default_factory=dict)
    uid: str = ""

    @property
    def trusted(self) -> bool:
        """Whether the user bypasses RBAC, as administrators and control-plane components do."""
        return self.name in _TRUSTED_USERS or MASTERS in self.groups

    @property
    def info(self) -> Object:
        """The UserInfo object used in reviews."""
        user_info: Object = {"username": self.name, "groups": list(self.groups)}
        if self.uid:
            user_info["uid"] = self.uid
        if self.extra:
            user_info["extra"] = dict(self.extra)
        return user_info


def from_certificate(certificate: Mapping[str, Any] | None) -> User | None:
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
    return User(name, (*groups, "system:authenticated")) if name else None


def acting_as(user: User, name: str, groups: Iterable[str]) -> User:
    """Return the user named by ``Impersonate-User``, or ``user`` if the name is empty.

    Raises
    ------
    ApiError
        403 if ``user`` is not an administrator.
    """
    if not name:
        return user
    if MASTERS not in user.groups:
        message = (
            f'User "{user.name}" cannot impersonate resource "users" in API group "" at the cluster scope'
        )
        raise status.forbidden("users", "", name, message)
    return User(name, tuple(dict.fromkeys((*groups, "system:authenticated"))))


class Tokens:
    """Service-account tokens: JSON Web Tokens signed with the cluster's service-account key (RSA or P-256).

    Parameters
    ----------
    key
        The private key, PEM. All API servers of a cluster share it.
    issuer
        The ``iss`` claim; also the default audience.
    """

    def __init__(self, key: bytes, issuer: str) -> None:
        self._signer = Signer(key)
        self._issuer = issuer

    def issue(
        self, account: Object, audiences: list[str] | None, seconds: int, bound: Object | None = None
    ) -> tuple[str, float]:
        """Return a new service account token and its expiry in Unix seconds."""
        now = int(time.time())
        namespace = account["metadata"]["namespace"]
        name = account["metadata"]["name"]
        kube_claims: Object = {
            "namespace": namespace,
            "serviceaccount": {"name": name, "uid": account["metadata"]["uid"]},
        }
        if bound:
            kube_claims[bound["kind"].lower()] = {"name": bound["name"], "uid": bound.get("uid", "")}
        claims = {
            "aud": audiences or [self._issuer],
            "exp": now + seconds,
            "iat": now,
            "nbf": now,
            "iss": self._issuer,
            "sub": f"system:serviceaccount:{namespace}:{name}",
            "kubernetes.io": kube_claims,
        }
        return self._signer.token(claims), now + seconds

    def audiences(self, token: str, asked: Iterable[str]) -> list[str]:
        """Return the requested audiences that a valid token includes. With none requested, match the issuer."""
        return sorted((set(asked) or {self._issuer}) & set(self._signer.claims(token)["aud"]))

    async def user(self, token: str, registry: Registry, audiences: Iterable[str] = ()) -> User | None:
        """Return the token's user, or None if the token is invalid or expired or its service account was deleted."""
        claims = self._signer.claims(token)
        try:
            kube_claims = claims["kubernetes.io"]
            namespace, account = kube_claims["namespace"], kube_claims["serviceaccount"]
        except (KeyError, TypeError):
            return None
        if claims["iss"] != self._issuer or claims["exp"] < time.time():
            return None
        if not self.audiences(token, audiences):
            return None
        try:
            stored_account = await registry.get(resource_named("serviceaccounts"), namespace, account["name"])
        except ApiError as error:
            if error.code == 404:
                return None
            raise
        if stored_account["metadata"]["uid"] != account["uid"]:
            return None
        extra = {}
        if "pod" in kube_claims:
            extra["authentication.kubernetes.io/pod-name"] = [kube_claims["pod"]["name"]]
            extra["authentication.kubernetes.io/pod-uid"] = [kube_claims["pod"]["uid"]]
        groups = ("system:serviceaccounts", f"system:serviceaccounts:{namespace}", "system:authenticated")
        return User(claims["sub"], groups, extra, account["uid"])


@dataclass(frozen=True)
class Attributes:
    """The attributes of a request that authorization is based on."""

    verb: str
    group: str = ""
    resource: str = ""
    namespace: str = ""
    name: str = ""
    path: str = ""
    selector: str = ""
    """The field selector of a list or watch."""


class Authorizer:
    """Authorization by the stored RBAC roles and bindings."""

    def __init__(self, registry: Registry) -> None:
        self._registry = registry

    async def allowed(self, user: User, what: Attributes) -> bool:
        if user.trusted:
            return True
        if what.path and what.path.startswith(("/api", "/openapi", "/version")) and what.verb == "get":
            return True
        if what.resource.startswith(("selfsubject",)) and what.verb == "create":
            return True
        if "system:nodes" in user.groups and await _node_may(user.name, what, self._registry):
            return True
        rules = await self.rules(user, what.namespace)
        return any(_covers(rule, what) for rule in rules)

    async def insist(self, user: User, what: Attributes) -> None:
        """Raise a 403 ``ApiError`` unless the user is allowed this access."""
        if not await self.allowed(user, what):
            raise refuse(user, what)

    async def insist_on_giving(self, user: User, what: Attributes, written: Any) -> None:
        """Require the ``escalate`` verb to write a role, and ``bind`` to write a binding. Ignore other objects.

        This is stricter than Kubernetes, which also lets users grant permissions that they already hold.
        """
        if user.trusted or what.group != "rbac.authorization.k8s.io":
            return
        if not what.resource.endswith("bindings"):
            await self.insist(user, replace(what, verb="escalate"))
            return
        role = (written.get("roleRef") if isinstance(written, dict) else None) or {}
        role_resource = "roles" if role.get("kind") == "Role" else "clusterroles"
        await self.insist(user, replace(what, verb="bind", resource=role_resource, name=role.get("name", "")))

    async def rules(self, user: User, namespace: str) -> list[Object]:
        """Return all rules that apply to a user in a namespace."""
        rules: list[Object] = []
        for plural, scope in (("clusterrolebindings", ""), ("rolebindings", namespace)):
            if plural == "rolebindings" and not namespace:
                continue
            bindings = await self._listed(plural, scope)
            for binding in bindings:
                if any(_names(subject, user, binding) for subject in binding.get("subjects") or ()):
                    rules += await self._role_rules(binding["roleRef"], namespace)
        return rules

    async def _listed(self, plural: str, namespace: str) -> list[Object]:
        listing = await self._registry.list(resource_named(plural), namespace, lambda _: True, cached=True)
        items: list[Object] = listing["items"]
        return items

    async def _role_rules(self, reference: Object, namespace: str) -> list[Object]:
        plural = "clusterroles" if reference["kind"] == "ClusterRole" else "roles"
        for role in await self._listed(plural, namespace if plural == "roles" else ""):
            if role["metadata"]["name"] == reference["name"]:
                rules: list[Object] = role.get("rules") or []
                return rules
        return []


def _names(subject: Object, user: User, binding: Object) -> bool:
    kind = subject.get("kind")
    name = subject.get("name", "")
    if kind == "User":
        return bool(name == user.name)
    if kind == "Group":
        return name in user.groups
    namespace = subject.get("namespace") or binding["metadata"].get("namespace", "")
    return user.name == f"system:serviceaccount:{namespace}:{name}"


def _covers(rule: Object, what: Attributes) -> bool:
    def includes(field: str, value: str) -> bool:
        listed = rule.get(field) or ()
        return "*" in listed or value in listed

    if not includes("verbs", what.verb):
        return False
    if what.path:
        urls = rule.get("nonResourceURLs") or ()
        return any(url == what.path or (url.endswith("*") and what.path.startswith(url[:-1])) for url in urls)
    if not includes("apiGroups", what.group):
        return False
    subresource = what.resource.partition("/")[2]
    if not includes("resources", what.resource) and not (
        subresource and f"*/{subresource}" in (rule.get("resources") or ())
    ):
        return False
    names = rule.get("resourceNames")
    return not names or what.name in names


def refuse(user: User, what: Attributes) -> ApiError:
    """Build the 403 error for a request that RBAC denies."""
    if what.path:
        return ApiError(
            403,
            "Forbidden",
            f'forbidden: User "{user.name}" cannot {what.verb} path "{what.path}"',
            details={},
        )
    scope = f' in the namespace "{what.namespace}"' if what.namespace else " at the cluster scope"
    message = (
        f'User "{user.name}" cannot {what.verb} resource "{what.resource}" in API group "{what.group}"{scope}'
    )
    return status.forbidden(what.resource.partition("/")[0], what.group, what.name, message)


_MADE = ("events", "pods", "nodes", "leases")
"""NodeRestriction admission decides which of these objects a particular node may create."""
_OWN = {
    "nodes": ("get", "update", "patch"),
    "nodes/status": ("update", "patch"),
    "leases": ("get", "update", "patch"),
}
_OF_ITS_PODS = {
    "pods": ("get", "delete"),
    "pods/status": ("update", "patch"),
    "secrets": ("get",),
    "configmaps": ("get",),
    "persistentvolumeclaims": ("get",),
    "serviceaccounts/token": ("create",),
}


async def _node_may(user: str, what: Attributes, registry: Registry) -> bool:
    """Authorize a kubelet (``system:node:NAME``) for its node's objects and those that its pods reference.

    This is stricter than Kubernetes: it allows only the resources that the emulated kubelet uses.

    Source: kubernetes v1.36, ``plugin/pkg/auth/authorizer/node`` and ``plugin/pkg/admission/noderestriction``.
    """
    node = user.removeprefix("system:node:")
    if what.resource == "leases" and what.namespace != "kube-node-lease":
        return False
    if what.resource in _MADE and what.verb == "create":
        return True
    if what.resource == "events":
        return what.verb in ("update", "patch")
    if what.resource == "pods" and what.verb in ("list", "watch"):
        return f"spec.nodeName={node}" in what.selector.split(",")
    if what.resource == "persistentvolumes" and what.verb == "get":
        claim = (await registry.get(resource_named(what.resource), "", what.name))["spec"].get("claimRef")
        if not claim:
            return False
        what = replace(
            what, resource="persistentvolumeclaims", namespace=claim["namespace"], name=claim["name"]
        )
    if what.verb in _OWN.get(what.resource, ()):
        return what.name == node
    if what.verb not in _OF_ITS_PODS.get(what.resource, ()):
        return False
    pods = (await registry.list(resource_named("pods"), what.namespace, lambda _: True))["items"]
    if what.resource.startswith("pods"):  # Allow a deleted pod, so that the kubelet gets a 404.
        return all(
            pod["spec"].get("nodeName") == node for pod in pods if pod["metadata"]["name"] == what.name
        )
    pod_specs = (json.dumps(pod["spec"]) for pod in pods if pod["spec"].get("nodeName") == node)
    return any(json.dumps(what.name) in spec for spec in pod_specs)
