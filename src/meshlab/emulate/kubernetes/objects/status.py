"""API errors and their constructors, with the codes, reasons and messages of kube-apiserver."""

from collections.abc import Sequence
from typing import Any

Object = dict[str, Any]
"""A Kubernetes object as decoded JSON."""


class ApiError(Exception):
    """A failed request. ``status`` is the response body, a v1 Status object."""

    def __init__(
        self,
        code: int,
        reason: str,
        message: str,
        *,
        details: Object | None = None,
        retry_after_s: int | None = None,
    ) -> None:
        super().__init__(message)
        self.code = code
        self.reason = reason
        self.message = message
        self.details = details
        self.retry_after_s = retry_after_s

    @property
    def status(self) -> Object:
        """The Status object of this error."""
        body: Object = {
            "kind": "Status",
            "apiVersion": "v1",
            "metadata": {},
            "status": "Failure",
            "message": self.message,
            "code": self.code,
        }
        if self.reason:
            body["reason"] = self.reason
        details = dict(self.details or {})
        if self.retry_after_s is not None:
            details["retryAfterSeconds"] = self.retry_after_s
        if details:
            body["details"] = details
        return body


def _build_details(resource: str, group: str, name: str) -> Object:
    details: Object = {"name": name, "kind": resource}
    if group:
        details["group"] = group
    return details


def _qualify_name(resource: str, group: str) -> str:
    return f"{resource}.{group}" if group else resource


def not_found(resource: str, group: str, name: str) -> ApiError:
    """404: the object does not exist."""
    message = f'{_qualify_name(resource, group)} "{name}" not found'
    return ApiError(404, "NotFound", message, details=_build_details(resource, group, name))


def no_such_path() -> ApiError:
    """404: nothing is served at this path."""
    return ApiError(404, "NotFound", "the server could not find the requested resource", details={})


def already_exists(resource: str, group: str, name: str) -> ApiError:
    """409: an object of that name exists."""
    message = f'{_qualify_name(resource, group)} "{name}" already exists'
    return ApiError(409, "AlreadyExists", message, details=_build_details(resource, group, name))


def conflict(resource: str, group: str, name: str, detail: str | None = None) -> ApiError:
    """409: the object changed since it was read, or a precondition does not hold."""
    detail = (
        detail
        or "the object has been modified; please apply your changes to the latest version and try again"
    )
    message = f'Operation cannot be fulfilled on {_qualify_name(resource, group)} "{name}": {detail}'
    return ApiError(409, "Conflict", message, details=_build_details(resource, group, name))


def bad_request(message: str) -> ApiError:
    """400: the request is malformed."""
    return ApiError(400, "BadRequest", message)


def forbidden(resource: str, group: str, name: str, detail: str) -> ApiError:
    """403: the request is not permitted."""
    subject = f' "{name}"' if name else ""
    message = f"{_qualify_name(resource, group)}{subject} is forbidden: {detail}"
    return ApiError(403, "Forbidden", message, details=_build_details(resource, group, name))


def unauthorized() -> ApiError:
    """401: the caller is not authenticated."""
    return ApiError(401, "Unauthorized", "Unauthorized")


def method_not_allowed() -> ApiError:
    """405: the resource does not have this verb."""
    return ApiError(
        405, "MethodNotAllowed", "the server does not allow this method on the requested resource"
    )


def unsupported_media_type(accepted: Sequence[str]) -> ApiError:
    """415: the body has none of the accepted content types."""
    message = "the body of the request was in an unknown format - accepted media types include: "
    return ApiError(415, "UnsupportedMediaType", message + ", ".join(accepted))


def expired(message: str) -> ApiError:
    """410: the requested revision has been compacted."""
    return ApiError(410, "Expired", message)


def invalid(kind: str, group: str, name: str, causes: Sequence[tuple[str, str, str]]) -> ApiError:
    """422: the object failed validation. Each cause is (field, reason, message without the field)."""
    lines = [f"{field}: {message}" for field, _, message in causes]
    text = lines[0] if len(lines) == 1 else "[" + ", ".join(lines) + "]"
    details = _build_details(kind, group, name)
    details["causes"] = [
        {"reason": reason, "message": message, "field": field} for field, reason, message in causes
    ]
    return ApiError(
        422, "Invalid", f'{_qualify_name(kind, group)} "{name}" is invalid: {text}', details=details
    )


def storage_timed_out() -> ApiError:
    """500: etcd timed out, for example because it has no quorum."""
    return ApiError(500, "", "etcdserver: request timed out")


def too_many_requests(message: str, cause: str | None = None, retry_after_s: int = 0) -> ApiError:
    """429: a disruption budget does not allow this now."""
    details: Object = {}
    if cause is not None:
        details["causes"] = [{"reason": "DisruptionBudget", "message": cause}]
    return ApiError(429, "TooManyRequests", message, details=details, retry_after_s=retry_after_s or None)
