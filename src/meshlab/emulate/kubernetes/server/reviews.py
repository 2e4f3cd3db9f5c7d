"""Authentication and authorization reviews, and TokenRequests."""

from __future__ import annotations

import datetime

from meshlab.emulate.kubernetes.objects import meta
from meshlab.emulate.kubernetes.objects.resources import Resource, resource_named
from meshlab.emulate.kubernetes.objects.status import Object, invalid
from meshlab.emulate.kubernetes.objects.validation import bad
from meshlab.emulate.kubernetes.server.identity import Attributes, Authorizer, Tokens, User
from meshlab.emulate.kubernetes.storage.registry import Registry


class Reviews:
    """The handler for review kinds, which are evaluated on creation and never stored."""

    def __init__(self, registry: Registry, authorizer: Authorizer, tokens: Tokens) -> None:
        self._registry = registry
        self._authorizer = authorizer
        self._tokens = tokens

    async def answer(self, resource: Resource, namespace: str, body: Object, user: User) -> Object:
        """Return the review with its status filled in."""
        spec = body.get("spec") or {}
        review: Object = {
            "kind": resource.kind,
            "apiVersion": resource.api_version,
            "metadata": {"creationTimestamp": None},
        }
        if resource.kind == "SelfSubjectReview":
            return {
                **review,
                "metadata": {"creationTimestamp": meta.now()},
                "status": {"userInfo": user.info},
            }
        if resource.kind == "TokenReview":
            token_user = await self._tokens.user(
                spec.get("token", ""), self._registry, spec.get("audiences") or ()
            )
            if token_user is None:
                return {**review, "spec": spec, "status": {"user": {}, "error": "[invalid bearer token]"}}
            audiences = self._tokens.audiences(spec["token"], spec.get("audiences") or ())
            return {
                **review,
                "spec": spec,
                "status": {"authenticated": True, "user": token_user.info, "audiences": audiences},
            }
        if resource.kind == "SelfSubjectRulesReview":
            rules = await self._authorizer.rules(user, spec.get("namespace", ""))
            if "system:masters" in user.groups:
                rules = [{"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]}]
            resource_rules = [
                {
                    key: rule[key]
                    for key in ("verbs", "apiGroups", "resources", "resourceNames")
                    if key in rule
                }
                for rule in rules
                if "resources" in rule
            ]
            return {
                **review,
                "spec": spec,
                "status": {"resourceRules": resource_rules, "nonResourceRules": [], "incomplete": False},
            }
        subject = user
        if not resource.kind.startswith("Self"):
            subject = User(spec.get("user", ""), tuple(spec.get("groups") or ()))
        allowed = await self._authorizer.allowed(subject, _attributes(spec, namespace))
        return {**review, "spec": spec, "status": {"allowed": allowed}}

    async def token(self, namespace: str, name: str, body: Object) -> Object:
        """Handle a TokenRequest for a service account."""
        account = await self._registry.get(resource_named("serviceaccounts"), namespace, name)
        spec = dict(body.get("spec") or {})
        lifetime_s = int(spec.get("expirationSeconds") or 3600)
        if lifetime_s < 600:
            cause = bad(
                "spec.expirationSeconds", lifetime_s, "may not specify a duration less than 10 minutes"
            )
            raise invalid("TokenRequest", "authentication.k8s.io", "", [cause])
        token, expires_at = self._tokens.issue(
            account, spec.get("audiences"), lifetime_s, spec.get("boundObjectRef")
        )
        expiry = datetime.datetime.fromtimestamp(expires_at, datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        spec["expirationSeconds"] = lifetime_s
        return {
            "kind": "TokenRequest",
            "apiVersion": "authentication.k8s.io/v1",
            "metadata": {"name": name, "namespace": namespace, "creationTimestamp": meta.now()},
            "spec": spec,
            "status": {"token": token, "expirationTimestamp": expiry},
        }


def _attributes(spec: Object, namespace: str) -> Attributes:
    non_resource = spec.get("nonResourceAttributes")
    if non_resource:
        return Attributes(non_resource.get("verb", ""), path=non_resource.get("path", ""))
    attributes = spec.get("resourceAttributes") or {}
    resource = attributes.get("resource", "")
    if attributes.get("subresource"):
        resource += f"/{attributes['subresource']}"
    return Attributes(
        attributes.get("verb", ""),
        attributes.get("group", ""),
        resource,
        attributes.get("namespace", namespace),
        attributes.get("name", ""),
    )
