"""The emulated API server's handlers for TokenReviews, access reviews (``kubectl auth can-i``) and TokenRequests."""

from meshlab.emulate.kubernetes.objects import meta
from meshlab.emulate.kubernetes.objects.resources import ApiResource, get_resource
from meshlab.emulate.kubernetes.objects.status import Object, invalid
from meshlab.emulate.kubernetes.objects.validation import invalid_error
from meshlab.emulate.kubernetes.server.identity import (
    AccessAttributes,
    Authorizer,
    KubeUser,
    ServiceAccountTokens,
)
from meshlab.emulate.kubernetes.storage.registry import ObjectRegistry


class ReviewHandler:
    """The handler for review kinds, which are evaluated on creation and never stored."""

    def __init__(
        self, registry: ObjectRegistry, authorizer: Authorizer, tokens: ServiceAccountTokens
    ) -> None:
        self._registry = registry
        self._authorizer = authorizer
        self._tokens = tokens

    async def evaluate(self, resource: ApiResource, namespace: str, body: Object, user: KubeUser) -> Object:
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
            token_user = await self._tokens.authenticate(
                spec.get("token", ""), self._registry, spec.get("audiences") or ()
            )
            if token_user is None:
                return {**review, "spec": spec, "status": {"user": {}, "error": "[invalid bearer token]"}}
            audiences = self._tokens.match_audiences(spec["token"], spec.get("audiences") or ())
            return {
                **review,
                "spec": spec,
                "status": {"authenticated": True, "user": token_user.info, "audiences": audiences},
            }
        if resource.kind == "SelfSubjectRulesReview":
            rules = await self._authorizer.list_rules(user, spec.get("namespace", ""))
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
            subject = KubeUser(spec.get("user", ""), tuple(spec.get("groups") or ()))
        allowed = await self._authorizer.is_allowed(subject, _parse_attributes(spec, namespace))
        return {**review, "spec": spec, "status": {"allowed": allowed}}

    async def issue_token(self, namespace: str, name: str, body: Object) -> Object:
        """Handle a TokenRequest for a service account."""
        account = await self._registry.get(get_resource("serviceaccounts"), namespace, name)
        spec = dict(body.get("spec") or {})
        lifetime_s = int(spec.get("expirationSeconds") or 3600)
        if lifetime_s < 600:
            cause = invalid_error(
                "spec.expirationSeconds", lifetime_s, "may not specify a duration less than 10 minutes"
            )
            raise invalid("TokenRequest", "authentication.k8s.io", "", [cause])
        token, expires_at = self._tokens.issue(
            account, spec.get("audiences"), lifetime_s, spec.get("boundObjectRef")
        )
        spec["expirationSeconds"] = lifetime_s
        return {
            "kind": "TokenRequest",
            "apiVersion": "authentication.k8s.io/v1",
            "metadata": {"name": name, "namespace": namespace, "creationTimestamp": meta.now()},
            "spec": spec,
            "status": {"token": token, "expirationTimestamp": meta.format_timestamp(expires_at)},
        }


def _parse_attributes(spec: Object, namespace: str) -> AccessAttributes:
    non_resource = spec.get("nonResourceAttributes")
    if non_resource:
        return AccessAttributes(non_resource.get("verb", ""), path=non_resource.get("path", ""))
    attributes = spec.get("resourceAttributes") or {}
    resource = attributes.get("resource", "")
    if attributes.get("subresource"):
        resource += f"/{attributes['subresource']}"
    return AccessAttributes(
        attributes.get("verb", ""),
        attributes.get("group", ""),
        resource,
        attributes.get("namespace", namespace),
        attributes.get("name", ""),
    )
