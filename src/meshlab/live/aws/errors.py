"""Classify AWS error codes by how the caller should recover."""

import re
from enum import StrEnum

from meshlab.base.errors import LiveError


class ErrorKind(StrEnum):
    """A class of AWS errors that share a recovery strategy."""

    THROTTLED = "throttled"
    """The request was rate-limited and had no effect. Back off and reuse the client token."""
    UNKNOWN_OUTCOME = "unknown_outcome"
    """The request may have taken effect. Retry with the same token, or check the state."""
    UNREACHABLE = "unreachable"
    """The request was never delivered, or was a read. Nothing changed."""
    EXISTS = "exists"
    """A resource with this natural key exists. Compare it, then adopt it or stop."""
    NOT_FOUND = "not_found"
    """The resource does not exist."""
    LAGGING = "lagging"
    """A new resource is not visible yet (eventual consistency). Wait, and do not create it again."""
    NOT_READY = "not_ready"
    """The resource is in the wrong state. Wait, then retry."""
    DENIED = "denied"
    """Authentication or authorization failed. Stop; the run can be resumed."""
    QUOTA = "quota"
    """An account quota is exhausted. Stop and report it."""
    CAPACITY = "capacity"
    """The zone has no capacity for the instance type. Trying another type requires a new token."""
    DEPENDENCY = "dependency"
    """Another resource still depends on this one."""
    PROTECTED = "protected"
    """Protection against termination or stop is set."""
    TOKEN_SPENT = "token_spent"
    """The client token was used with other parameters, or its instance was terminated. Retry with a new token."""
    INVALID = "invalid"
    """The request is invalid."""


class AwsError(LiveError):
    """A failed AWS call.

    Attributes
    ----------
    kind
        The recovery strategy.
    code, message
        As returned by AWS, without request parameters. With no response, `code` is boto3's exception name.
    request_id
        The request ID for CloudTrail lookups. Empty if there was no response.
    operation
        The API operation, such as ``ec2.run_instances``.
    """

    def __init__(
        self, kind: ErrorKind, code: str, message: str, *, request_id: str = "", operation: str = ""
    ) -> None:
        self.kind = kind
        self.code = code
        self.message = message
        self.request_id = request_id
        self.operation = operation
        prefix = f"{operation}: " if operation else ""
        suffix = f" (request {request_id})" if request_id else ""
        super().__init__(f"{prefix}{code}: {message}{suffix} [{kind}]")

    def __reduce__(self) -> tuple[object, ...]:
        return (_unpickle_error, (self.kind, self.code, self.message, self.request_id, self.operation))


def _unpickle_error(kind: ErrorKind, code: str, message: str, request_id: str, operation: str) -> AwsError:
    return AwsError(kind, code, message, request_id=request_id, operation=operation)


_ERROR_KIND_BY_CODE: dict[str, ErrorKind] = {
    code: kind
    for kind, codes in {
        ErrorKind.THROTTLED: "RequestLimitExceeded Throttling ThrottlingException TooManyRequestsException "
        "RequestThrottled SlowDown EC2ThrottledException PriorRequestNotComplete",
        ErrorKind.UNKNOWN_OUTCOME: "InternalError InternalFailure Unavailable ServiceUnavailable "
        "ServiceUnavailableException KMSInternalException RequestTimeout",
        ErrorKind.EXISTS: "InvalidGroup.Duplicate InvalidPermission.Duplicate InvalidSubnet.Conflict "
        "RouteAlreadyExists Resource.AlreadyAssociated InvalidLaunchTemplateName.AlreadyExistsException "
        "EntityAlreadyExists AlreadyExistsException DuplicateLoadBalancerName DuplicateTargetGroupName "
        "InvalidIPAddress.InUse ConflictingDomainExists AlreadyExists",
        ErrorKind.NOT_FOUND: "NoSuchEntity NotFoundException ResourceNotFoundException NatGatewayNotFound "
        "InvalidRoute.NotFound InvalidAssociationID.NotFound Gateway.NotAttached LoadBalancerNotFound "
        "NoSuchHostedZone InvalidVPCId",
        ErrorKind.NOT_READY: "IncorrectState IncorrectInstanceState InvalidInstanceID "
        "KMSInvalidStateException ResourceInUse DependencyTimeoutException ScalingActivityInProgress",
        ErrorKind.DENIED: "UnauthorizedOperation AccessDenied AccessDeniedException ExpiredToken "
        "ExpiredTokenException AuthFailure InvalidClientTokenId SignatureDoesNotMatch OptInRequired "
        "MissingAuthenticationToken RequestExpired UnrecognizedClientException InvalidSignatureException",
        ErrorKind.QUOTA: "InstanceLimitExceeded VcpuLimitExceeded AddressLimitExceeded VpcLimitExceeded "
        "LimitExceeded LimitExceededException SubnetLimitExceeded InternetGatewayLimitExceeded "
        "SecurityGroupLimitExceeded VolumeLimitExceeded ResourceLimitExceeded TooManyHostedZones "
        "RulesPerSecurityGroupLimitExceeded",
        ErrorKind.CAPACITY: "InsufficientInstanceCapacity InsufficientHostCapacity InsufficientAddressCapacity "
        "InsufficientCapacity",
        ErrorKind.DEPENDENCY: "DependencyViolation DeleteConflict VolumeInUse InvalidNetworkInterface.InUse "
        "CannotDelete HostedZoneNotEmpty",
        ErrorKind.PROTECTED: "OperationNotPermitted",
        ErrorKind.TOKEN_SPENT: "IdempotentParameterMismatch IdempotentInstanceTerminated "
        "IdempotencyParameterMismatch HostedZoneAlreadyExists",
    }.items()
    for code in codes.split()
}
_UNKNOWN_PROFILE_PATTERN = re.compile(r"Invalid IAM Instance Profile name|has no associated IAM Roles")
_SCALING_NOT_FOUND_PATTERN = re.compile(r"not found|does not exist|Invalid Instance ID", re.IGNORECASE)
"""Auto Scaling has no error code of its own for a missing group, launch template or instance."""
_SCALING_BUSY_PATTERN = re.compile(
    r"pending delete|not in InService or Standby|when attempting to assume role"
)
"""Messages about transient Auto Scaling states.

An account's first group creates a service-linked role, which cannot be assumed immediately.
"""


def classify(code: str, message: str, status: int) -> ErrorKind:
    """Classify an AWS error response.

    The session later changes NOT_FOUND to LAGGING for recently created resources.
    """
    if code == "LimitExceeded" and "InstanceSessionsPerInstanceProfile" in message:
        return ErrorKind.EXISTS  # the profile already has its role, which a stale read did not show
    if code in _ERROR_KIND_BY_CODE:
        return _ERROR_KIND_BY_CODE[code]
    if "NotFound" in code:
        return ErrorKind.NOT_FOUND
    if code == "ValidationError" and _SCALING_BUSY_PATTERN.search(message):
        return ErrorKind.NOT_READY
    if code == "ValidationError" and _SCALING_NOT_FOUND_PATTERN.search(message):
        return ErrorKind.NOT_FOUND
    if code in ("InvalidParameterValue", "ValidationError") and _UNKNOWN_PROFILE_PATTERN.search(message):
        return ErrorKind.LAGGING  # IAM changes take up to about two minutes to propagate
    if status >= 500:
        return ErrorKind.UNKNOWN_OUTCOME
    return ErrorKind.INVALID
