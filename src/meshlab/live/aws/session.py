"""Create boto3 clients and send all AWS calls, with safe retries and classified errors."""

import math
import os
import random
import re
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from copy import copy, deepcopy
from dataclasses import dataclass
from functools import cache
from typing import Any
from weakref import WeakKeyDictionary

from meshlab.base.errors import LiveError
from meshlab.base.messages.call_log import log_call
from meshlab.base.single_flight import SingleFlightCache
from meshlab.base.version import __version__
from meshlab.live import permission
from meshlab.live.aws.credentials import DUMMY_CREDENTIALS, AwsCredentials
from meshlab.live.aws.errors import AwsError, ErrorKind, classify
from meshlab.live.clients import Clients, describe_client_error, describe_unbound
from meshlab.live.registry import is_loopback
from meshlab.live.target import DEFAULT_REGION, Target

_READ_PREFIXES = ("describe_", "get_", "list_", "lookup_", "search_", "simulate_")
_CREATE_PREFIXES = ("create_", "run_", "allocate_")
_EC2_ID_PATTERN = re.compile(r"^[a-z]+(-[a-z]+)*-[0-9a-f]{8,17}$")
_NAME_PARAMETERS = {
    "create_alias": "AliasName",
    "create_role": "RoleName",
    "create_instance_profile": "InstanceProfileName",
    "create_auto_scaling_group": "AutoScalingGroupName",
    "put_parameter": "Name",
}
"""Calls that create a resource under a name of the caller's choice, and the parameter with that name."""
_SHARED_NAME_PARAMETERS = ("RoleName", "InstanceProfileName")
"""A role and its instance profile share a name, but are created separately."""
_NON_EC2_LAG_FACTOR = 4
"""IAM, KMS and other services may lag this many times longer than EC2: about two minutes by default."""
_QUOTED_VALUE_PATTERN = re.compile(r"value: .*?, type", re.DOTALL)
_SESSION_LOCKS: WeakKeyDictionary[Any, threading.Lock] = WeakKeyDictionary()
"""A boto3 Session is not thread-safe, and several `AwsSession` objects may share the user's."""


class NotLoopback(LiveError):
    """A custom AWS endpoint is not a loopback address."""

    exit_code = 2


@dataclass(frozen=True)
class CallerIdentity:
    """The account and principal, shown to the user before any resource is created."""

    account: str
    arn: str
    emulated: bool


@dataclass(frozen=True)
class AwsCallRecord:
    """A completed call for the journal, without its parameters. `code` is "ok" or the error code."""

    operation: str
    request_id: str
    token: str | None
    """The call's ``ClientToken`` (idempotency token), if it had one."""
    code: str
    seconds: float


class AwsSession:
    """The AWS clients for one account and region.

    Parameters
    ----------
    endpoint_url
        The loopback URL of the AWS emulator. If set, only `credentials` or dummy keys are used. Environment
        variables, config files, profiles, proxies and instance roles are ignored.
    profile, credentials
        Mutually exclusive sources of credentials.
    bound
        The user's clients. If set, only their boto3 Session is used, and every call fails without one.
    attempts
        botocore's maximum attempts for an idempotent request.
    settle_s
        How long to retry while a newly created resource is not yet visible.
    throttle_timeout_s
        How long to retry a throttled call.
    on_call
        Called after each attempt.
    clock, sleep
        The monotonic clock and the sleep function.
    """

    def __init__(
        self,
        region: str,
        *,
        endpoint_url: str | None = None,
        profile: str | None = None,
        credentials: AwsCredentials | None = None,
        bound: Clients | None = None,
        attempts: int = 5,
        settle_s: float = 30.0,
        throttle_timeout_s: float = 120.0,
        read_timeout_s: float = 60.0,
        on_call: Callable[[AwsCallRecord], None] | None = None,
        clock: Callable[[], float] = time.monotonic,
        sleep: Callable[[float], None] = time.sleep,
    ) -> None:
        if endpoint_url is not None and not is_loopback(endpoint_url):
            raise NotLoopback(
                f"the AWS endpoint {endpoint_url} is not local; custom endpoints are only for the embedded cluster"
            )
        if profile and credentials:
            raise ValueError("an AWS session takes either a profile or credentials, not both")
        self.region = region
        self.endpoint_url = endpoint_url
        self.service_endpoints: dict[str, str] = {}
        """The URL of each service that another provider serves, such as an S3-compatible store."""
        self.settle_s = settle_s
        self._throttle_timeout_s = throttle_timeout_s
        self._read_timeout_s = read_timeout_s
        self._profile = profile
        self._credentials = credentials
        self._bound_clients = bound
        self._attempts = attempts
        self._on_call = on_call
        self._clock = clock
        self._sleep = sleep
        # Keyed by (service name, whether botocore retries).
        self._clients: dict[tuple[str, bool], Any] = {}
        self._lock = threading.RLock()
        self._boto: Any = None
        # Resource name or ID -> clock time of its creation. See `mark_created`.
        self._created_at: dict[str, float] = {}
        self._random = random.Random()
        self._read_cache: SingleFlightCache | None = None

    @classmethod
    def for_target(
        cls,
        target: Target,
        on_call: Callable[[AwsCallRecord], None] | None = None,
        *,
        attempts: int = 5,
        read_timeout_s: float | None = None,
    ) -> AwsSession:
        """Create a session for a target's real or emulated AWS account."""
        return cls(
            target.region or DEFAULT_REGION,
            endpoint_url=target.aws_endpoint or None,
            profile=None if target.aws_endpoint else target.aws_profile or None,
            credentials=AwsCredentials.load(target)
            if target.aws_endpoint and target.clients is None
            else None,
            bound=target.clients,
            attempts=attempts,
            settle_s=target.timeouts.read_lag,
            throttle_timeout_s=target.timeouts.retries,
            read_timeout_s=read_timeout_s or max(10.0, target.timeouts.call),
            on_call=on_call,
        )

    @property
    def emulated(self) -> bool:
        """Whether the session uses the AWS emulator."""
        return self.endpoint_url is not None

    @property
    def global_region(self) -> str:
        """The region that serves IAM and Route 53 and records their CloudTrail events."""
        if self.region.startswith("cn-"):
            return self.region
        return "us-gov-west-1" if self.region.startswith("us-gov-") else "us-east-1"

    def in_region(self, region: str) -> AwsSession:
        """Return a session with the same credentials for another region. The caller closes it."""
        session = copy(self)
        session.region = region
        session._clients = {}
        session._created_at = {}
        session._read_cache = None
        return session

    def __repr__(self) -> str:
        return f"AwsSession({self.region!r}, {self.endpoint_url or 'AWS'})"

    def client(self, name: str, *, retry: bool = True) -> Any:
        """Return the cached boto3 client for a service. ``retry=False`` disables its retries."""
        with self._lock:
            key = (name, retry)
            if key not in self._clients:
                self._clients[key] = self._create_client(name, retry)
            return self._clients[key]

    def close(self) -> None:
        """Close all clients."""
        with self._lock:
            for client in self._clients.values():
                client.close()
            self._clients.clear()

    def _create_client(self, name: str, retry: bool) -> Any:
        from botocore.config import Config

        config_options: dict[str, Any] = {
            "retries": {"mode": "standard", "total_max_attempts": self._attempts if retry else 1},
            "connect_timeout": 10,
            "read_timeout": self._read_timeout_s,
            "user_agent_extra": f"meshlab/{__version__}",
        }
        url = self.service_endpoints.get(name, self.endpoint_url)
        if self._bound_clients is not None:
            client = self._create_bound_client(self._bound_clients.aws, name, url, Config(**config_options))
        else:
            if self.emulated:
                # A dictionary without "http" keeps botocore from reading the proxies of the environment.
                config_options["proxies"] = {"none": ""}
            client = self._boto_session().client(
                name, region_name=self.region, endpoint_url=url, config=Config(**config_options)
            )
        client.meta.events.register("before-send", lambda **_: permission.check_allowed())
        return client

    def _create_bound_client(self, session: Any, name: str, url: str | None, config: Any) -> Any:
        """Create a client from the user's session, which supplies credentials, endpoint, proxy, CA and hooks."""
        if session is None:
            raise AwsError(ErrorKind.DENIED, "NotBound", describe_unbound("aws"))
        endpoint = {"endpoint_url": url} if url else {}
        try:
            with _SESSION_LOCKS.setdefault(session, threading.Lock()):
                return session.client(name, region_name=self.region, config=config, **endpoint)
        except Exception as error:
            raise AwsError(
                ErrorKind.DENIED, type(error).__name__, describe_client_error("aws", error)
            ) from None

    def _boto_session(self) -> Any:
        if self._boto is None:
            import boto3

            if self.emulated:
                credentials = self._credentials or DUMMY_CREDENTIALS
                self._boto = boto3.Session(
                    botocore_session=_create_isolated_session(),
                    aws_access_key_id=credentials.access_key,
                    aws_secret_access_key=credentials.secret_key.reveal(),
                    region_name=self.region,
                )
            elif self._credentials is not None:
                credentials = self._credentials
                self._boto = boto3.Session(
                    aws_access_key_id=credentials.access_key,
                    aws_secret_access_key=credentials.secret_key.reveal(),
                    aws_session_token=credentials.token.reveal() if credentials.token else None,
                    region_name=self.region,
                )
            else:
                from botocore.exceptions import ProfileNotFound

                try:
                    self._boto = boto3.Session(profile_name=self._profile, region_name=self.region)
                except ProfileNotFound as error:
                    raise AwsError(ErrorKind.DENIED, "ProfileNotFound", str(error)) from None
        return self._boto

    def identity(self) -> CallerIdentity:
        """Return the caller's identity from STS."""
        response = self.call("sts", "get_caller_identity")
        return CallerIdentity(response["Account"], response["Arn"], self.emulated)

    @contextmanager
    def cache_reads(self) -> Iterator[None]:
        """Cache read calls within the block, so that each distinct request is sent once."""
        previous_cache, self._read_cache = self._read_cache, SingleFlightCache()
        try:
            yield
        finally:
            self._read_cache = previous_cache

    def clear_read_cache(self) -> None:
        """Discard the responses stored by `cache_reads`."""
        if self._read_cache is not None:
            self._read_cache = SingleFlightCache()

    def mark_created(self, *names: str) -> None:
        """Mark resources as recently created, so that NotFound errors for them are retried."""
        for name in names:
            self._created_at[name] = self._clock()

    def is_allowed(self, service: str, operation: str, **params: Any) -> bool:
        """Check permission for a call with DryRun, which changes nothing and does not check capacity.

        Raises
        ------
        AwsError
            The dry run was inconclusive.
        """
        try:
            self.call(service, operation, DryRun=True, **params)
        except AwsError as error:
            if error.code == "DryRunOperation":
                return True
            if error.kind is ErrorKind.DENIED:
                return False
            raise
        raise AwsError(
            ErrorKind.INVALID,
            "DryRunIgnored",
            "the call ran despite DryRun and may have changed AWS resources",
            operation=f"{service}.{operation}",
        )

    def rows(self, service: str, operation: str, key: str, **params: Any) -> list[dict[str, Any]]:
        """Return the items under `key` from all pages of a listing."""
        return list(self.iter_rows(service, operation, key, **params))

    def iter_rows(self, service: str, operation: str, key: str, **params: Any) -> Iterator[dict[str, Any]]:
        """Yield the items of a listing, fetching pages on demand."""
        request_token_key, response_token_key = {
            "resourcegroupstaggingapi": ("PaginationToken", "PaginationToken"),
            "iam": ("Marker", "Marker"),
            "kms": ("Marker", "NextMarker"),
            "route53": ("Marker", "NextMarker"),
            "s3": ("ContinuationToken", "NextContinuationToken"),
        }.get(service, ("NextToken", "NextToken"))
        while True:
            response = self.call(service, operation, **params)
            yield from response.get(key, [])
            token = response.get(response_token_key)
            if not token:
                return
            params = {**params, request_token_key: token}

    def call(self, service: str, operation: str, **params: Any) -> dict[str, Any]:
        """Call an operation by its boto3 name, as in ``call("ec2", "create_vpc", CidrBlock=…)``.

        A call is retried only if that cannot create a duplicate: reads, calls with a client token, throttled
        calls, and calls that fail on a resource that is not yet visible. Any other lost response raises
        UNKNOWN_OUTCOME.

        Raises
        ------
        AwsError
            The call failed.
        ValueError
            The client token is missing. One generated by the SDK would not survive a restart.
        """
        read_cache = self._read_cache
        if read_cache is None or not operation.startswith(_READ_PREFIXES):
            return self._call(service, operation, params)
        return deepcopy(
            read_cache.get_or_compute(
                repr((service, operation, params)), lambda: self._call(service, operation, params)
            )
        )

    def _call(self, service: str, operation: str, params: dict[str, Any]) -> dict[str, Any]:
        client = self.client(service, retry=operation.startswith(_READ_PREFIXES) or "ClientToken" in params)
        _require_token(client, operation, params)
        call_started_at = self._clock()
        backoff_s = 0.1
        while True:
            attempt_started_at = self._clock()
            try:
                with log_call("aws", f"{service}.{operation}", self.region):
                    response = self._call_once(client, f"{service}.{operation}", params)
            except AwsError as error:
                self._report(
                    f"{service}.{operation}", error.request_id, params, error.code, attempt_started_at
                )
                timeout_s = self._get_retry_timeout_s(error)
                if attempt_started_at - call_started_at + backoff_s > timeout_s:
                    raise
                self._sleep(backoff_s * (0.5 + self._random.random() / 2))
                backoff_s = min(backoff_s * 2, 5.0 if error.kind is ErrorKind.THROTTLED else 0.5)
                continue
            metadata = response.pop("ResponseMetadata", {})
            self._report(
                f"{service}.{operation}", metadata.get("RequestId", ""), params, "ok", attempt_started_at
            )
            self.mark_created(*_get_created_names(operation, params, response))
            if service != "ec2" and operation.startswith("delete_"):
                for name in _iter_resource_names(params):
                    self._created_at.pop(name, None)
            return dict(response)

    def _get_retry_timeout_s(self, error: AwsError) -> float:
        if error.kind is ErrorKind.THROTTLED:
            return self._throttle_timeout_s
        if error.kind is ErrorKind.LAGGING:
            within_ec2 = error.operation.startswith("ec2.") and "NotFound" in error.code
            return self.settle_s * (1 if within_ec2 else _NON_EC2_LAG_FACTOR)
        return 0.0

    def _report(
        self, operation: str, request_id: str, params: dict[str, Any], code: str, started: float
    ) -> None:
        if self._on_call is not None:
            token = params.get("ClientToken")
            self._on_call(AwsCallRecord(operation, request_id, token, code, self._clock() - started))

    def _call_once(self, client: Any, operation: str, params: dict[str, Any]) -> dict[str, Any]:
        from botocore import exceptions

        is_read = operation.partition(".")[2].startswith(_READ_PREFIXES)
        sent_at = self._clock()
        try:
            response: dict[str, Any] = getattr(client, operation.partition(".")[2])(**params)
            return response
        except exceptions.ClientError as error:
            details, metadata = error.response.get("Error", {}), error.response.get("ResponseMetadata", {})
            code, message = str(details.get("Code", "")), str(details.get("Message", ""))
            kind = classify(code, message, int(metadata.get("HTTPStatusCode", 0)))
            # Tag-based policies deny access to a resource that is not yet visible.
            possibly_not_visible = kind is ErrorKind.NOT_FOUND or code == "UnauthorizedOperation"
            if possibly_not_visible and self._references_new_resource(operation, params, sent_at):
                kind = ErrorKind.LAGGING
            request_id = str(metadata.get("RequestId", ""))
        except exceptions.ParamValidationError as error:
            # The SDK quotes the refused value, which may be user data.
            kind = ErrorKind.INVALID
            code = "ParamValidation"
            request_id = ""
            message = _QUOTED_VALUE_PATTERN.sub("value: (not shown), type", str(error))
        except (exceptions.EndpointConnectionError, exceptions.ConnectTimeoutError) as error:
            kind, code, message, request_id = ErrorKind.UNREACHABLE, type(error).__name__, str(error), ""
        except (exceptions.NoCredentialsError, exceptions.PartialCredentialsError) as error:
            kind, code, message, request_id = ErrorKind.DENIED, type(error).__name__, str(error), ""
        except (exceptions.CredentialRetrievalError, exceptions.TokenRetrievalError) as error:
            kind, code, message, request_id = ErrorKind.DENIED, type(error).__name__, str(error), ""
        except exceptions.BotoCoreError as error:
            kind = ErrorKind.UNREACHABLE if is_read else ErrorKind.UNKNOWN_OUTCOME
            code, message, request_id = type(error).__name__, str(error), ""
        if self._bound_clients is not None and code in ("CredentialRetrievalError", "HTTPClientError"):
            # These quote the output of a credential process, or a rejected header.
            message = "details may contain credentials; call the boto3 session directly to see the message"
        raise AwsError(kind, code, message, request_id=request_id, operation=operation) from None

    def _references_new_resource(self, operation: str, params: dict[str, Any], sent_at: float) -> bool:
        """Return whether a request named a resource that was new when it was sent. Its reply can come much later."""
        max_lag_s = max(self.settle_s, 1.0) * (1 if operation.startswith("ec2.") else _NON_EC2_LAG_FACTOR)
        return any(
            self._created_at.get(name, -math.inf) > sent_at - max_lag_s
            for name in _iter_resource_names(params)
        )


@cache
def _get_model_loader() -> Any:
    """Return a shared service model loader, because loading dominates the cost of creating a client."""
    from botocore.loaders import Loader

    return Loader()


def _create_isolated_session() -> Any:
    """Create a botocore session that ignores profiles, config files and credential providers."""
    from botocore.credentials import CredentialResolver
    from botocore.session import Session

    # botocore's tuple is (config key, environment variables, default, converter). This disables AWS_PROFILE.
    session = Session(session_vars={"profile": (None, [], None, None)})
    session.set_config_variable("config_file", os.devnull)
    session.set_config_variable("credentials_file", os.devnull)
    session.set_config_variable("ignore_configured_endpoint_urls", True)
    session.register_component("data_loader", _get_model_loader())
    session.register_component("credential_provider", CredentialResolver(providers=[]))
    return session


def _require_token(client: Any, operation: str, params: dict[str, Any]) -> None:
    name = client.meta.method_to_api_mapping.get(operation)
    if name is None:
        raise ValueError(f"{client.meta.service_model.service_name} has no operation {operation}")
    if operation.startswith(_READ_PREFIXES) or "ClientToken" in params or params.get("DryRun"):
        return
    shape = client.meta.service_model.operation_model(name).input_shape
    token = shape.members.get("ClientToken") if shape is not None else None
    if token is not None and token.metadata.get("idempotencyToken"):
        raise ValueError(
            f"AWS call {operation} was not sent: it requires ClientToken (an idempotency token) so that "
            "a retry cannot create a duplicate resource"
        )


def iter_strings(value: Any) -> Iterator[str]:
    """Yield every string inside a nested value."""
    if isinstance(value, str):
        yield value
    elif isinstance(value, dict):
        for inner in value.values():
            yield from iter_strings(inner)
    elif isinstance(value, (list, tuple)):
        for inner in value:
            yield from iter_strings(inner)


def _iter_resource_names(params: dict[str, Any]) -> Iterator[str]:
    for key, value in params.items():
        yield from [f"{key}={value}"] if key in _SHARED_NAME_PARAMETERS else iter_strings(value)


def _get_created_names(operation: str, params: dict[str, Any], response: dict[str, Any]) -> list[str]:
    """Return the names under which later calls refer to what a successful call created."""
    if (key := _NAME_PARAMETERS.get(operation)) and not params.get("Overwrite"):
        return list(_iter_resource_names({key: params[key]}))
    if operation == "create_key":
        return [response["KeyMetadata"]["KeyId"], response["KeyMetadata"]["Arn"]]
    if operation == "create_hosted_zone":
        return [response["HostedZone"]["Id"].rpartition("/")[2]]
    return (
        [text for text in iter_strings(response) if _EC2_ID_PATTERN.match(text)]
        if operation.startswith(_CREATE_PREFIXES)
        else []
    )
