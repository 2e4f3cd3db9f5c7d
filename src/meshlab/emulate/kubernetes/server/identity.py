"""Who asks, and may they: client certificates, service-account tokens, RBAC."""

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
"""Paths that say how the server is, to whoever has credentials."""


@dataclass(frozen=True)
class User:
    """A known caller."""

    name: str
    groups: tuple[str, ...] = ()
    extra: Mapping[str, list[str]] = field(default_factory=dict)
    uid: str = ""

    @property
    def trusted(self) -> bool:
        """Whether it is an administrator, or one of the cluster's own programs: RBAC is not asked about them."""
        return self.name in _TRUSTED_USERS or MASTERS in self.groups

    @property
    def info(self) -> Object:
        """The UserInfo of reviews."""
        shown: Object = {"username": self.name, "groups": list(self.groups)}
        if self.uid:
            shown["uid"] = self.uid
        if self.extra:
            shown["extra"] = dict(self.extra)
        return shown


def from_certificate(certificate: Mapping[str, Any] | None) -> User | None:
    """The user of a verified client certificate: CN is the name, each O a group."""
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
    """Whom an administrator's request is made for (``Impersonate-User``); the user itself where it names nobody.

    Raises
    ------
    ApiError
        403: the user is no administrator.
    """
    if not name:
        return user
    if MASTERS not in user.groups:
        why = f'User "{user.name}" cannot impersonate resource "users" in API group "" at the cluster scope'
        raise status.forbidden("users", "", name, why)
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
        """A token for a service account and when it ends (seconds since the epoch)."""
        now = int(time.time())
        namespace = account["metadata"]["namespace"]
        name = account["metadata"]["name"]
        private: Object = {
            "namespace": namespace,
            "serviceaccount": {"name": name, "uid": account["metadata"]["uid"]},
        }
        if bound:
            private[bound["kind"].lower()] = {"name": bound["name"], "uid": bound.get("uid", "")}
        claims = {
            "aud": audiences or [self._issuer],
            "exp": now + seconds,
            "iat": now,
            "nbf": now,
            "iss": self._issuer,
            "sub": f"system:serviceaccount:{namespace}:{name}",
            "kubernetes.io": private,
        }
        return self._signer.token(claims), now + seconds

    def audiences(self, token: str, asked: Iterable[str]) -> list[str]:
        """Those of some audiences that a genuine token is for; the API's own where none is asked for."""
        return sorted((set(asked) or {self._issuer}) & set(self._signer.claims(token)["aud"]))

    async def user(self, token: str, registry: Registry, audiences: Iterable[str] = ()) -> User | None:
        """The service account of a token that is genuine, not over, and of an account that still exists."""
        claims = self._signer.claims(token)
        try:
            private = claims["kubernetes.io"]
            namespace, account = private["namespace"], private["serviceaccount"]
        except (KeyError, TypeError):
            return None
        if claims["iss"] != self._issuer or claims["exp"] < time.time():
            return None
        if not self.audiences(token, audiences):
            return None
        try:
            found = await registry.get(resource_named("serviceaccounts"), namespace, account["name"])
        except ApiError as error:
            if error.code == 404:
                return None
            raise
        if found["metadata"]["uid"] != account["uid"]:
            return None
        extra = {}
        if "pod" in private:
            extra["authentication.kubernetes.io/pod-name"] = [private["pod"]["name"]]
            extra["authentication.kubernetes.io/pod-uid"] = [private["pod"]["uid"]]
        groups = ("system:serviceaccounts", f"system:serviceaccounts:{namespace}", "system:authenticated")
        return User(claims["sub"], groups, extra, account["uid"])


@dataclass(frozen=True)
class Attributes:
    """What is asked for, in the terms of RBAC."""

    verb: str
    group: str = ""
    resource: str = ""
    namespace: str = ""
    name: str = ""
    path: str = ""
    selector: str = ""
    """Of fields, in a list or a watch."""


class Authorizer:
    """Role-based access control over the roles and bindings that are stored."""

    def __init__(self, registry: Registry) -> None:
        self._registry = registry

    async def allowed(self, user: User, what: Attributes) -> bool:
        """Whether a user may do something."""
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
        """Returns where a user may do something.

        Raises
        ------
        ApiError
            403.
        """
        if not await self.allowed(user, what):
            raise refuse(user, what)

    async def insist_on_giving(self, user: User, what: Attributes, written: Any) -> None:
        """Returns where a user may give the rights that a role or a binding gives; other objects give none.

        Stricter than Kubernetes, where it is also enough to have these rights oneself.
        """
        if user.trusted or what.group != "rbac.authorization.k8s.io":
            return
        if not what.resource.endswith("bindings"):
            await self.insist(user, replace(what, verb="escalate"))
            return
        role = (written.get("roleRef") if isinstance(written, dict) else None) or {}
        roles = "roles" if role.get("kind") == "Role" else "clusterroles"
        await self.insist(user, replace(what, verb="bind", resource=roles, name=role.get("name", "")))

    async def rules(self, user: User, namespace: str) -> list[Object]:
        """All rules that apply to a user in a namespace."""
        found: list[Object] = []
        for plural, where in (("clusterrolebindings", ""), ("rolebindings", namespace)):
            if plural == "rolebindings" and not namespace:
                continue
            bindings = await self._listed(plural, where)
            for binding in bindings:
                if any(_names(s, user, binding) for s in binding.get("subjects") or ()):
                    found += await self._role_rules(binding["roleRef"], namespace)
        return found

    async def _listed(self, plural: str, namespace: str) -> list[Object]:
        found = await self._registry.list(resource_named(plural), namespace, lambda _: True, cached=True)
        items: list[Object] = found["items"]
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
    def has(field: str, value: str) -> bool:
        listed = rule.get(field) or ()
        return "*" in listed or value in listed

    if not has("verbs", what.verb):
        return False
    if what.path:
        urls = rule.get("nonResourceURLs") or ()
        return any(u == what.path or (u.endswith("*") and what.path.startswith(u[:-1])) for u in urls)
    if not has("apiGroups", what.group):
        return False
    sub = what.resource.partition("/")[2]
    if not has("resources", what.resource) and not (sub and f"*/{sub}" in (rule.get("resources") or ())):
        return False
    names = rule.get("resourceNames")
    return not names or what.name in names


def refuse(user: User, what: Attributes) -> ApiError:
    """The 403 of a request that RBAC does not allow."""
    if what.path:
        return ApiError(
            403,
            "Forbidden",
            f'forbidden: User "{user.name}" cannot {what.verb} path "{what.path}"',
            details={},
        )
    where = f' in the namespace "{what.namespace}"' if what.namespace else " at the cluster scope"
    why = (
        f'User "{user.name}" cannot {what.verb} resource "{what.resource}" in API group "{what.group}"{where}'
    )
    return status.forbidden(what.resource.partition("/")[0], what.group, what.name, why)


_MADE = ("events", "pods", "nodes", "leases")
"""Whose they may be is seen as they are admitted."""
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
    """Whether a kubelet, ``system:node:NAME``, may do something: with its own, and what its pods name.

    Source: kubernetes v1.36, ``plugin/pkg/auth/authorizer/node`` and ``plugin/pkg/admission/noderestriction``.
    Stricter: of the kinds that they allow, only those are here that the stand-in's kubelet asks for.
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
    if what.resource.startswith("pods"):  # of a pod that is gone, that is said
        return all(
            one["spec"].get("nodeName") == node for one in pods if one["metadata"]["name"] == what.name
        )
    its = (json.dumps(one["spec"]) for one in pods if one["spec"].get("nodeName") == node)
    return any(json.dumps(what.name) in spec for spec in its)
