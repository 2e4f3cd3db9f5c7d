"""Parsing and serialization for the AWS wire protocols: ec2, query, json and rest-xml.

Names, nesting and types come from botocore's service models, through the parsers and serializers of moto, the
AWS mocking library. Only the services in `_SERVICES_BY_SIGNING_NAME` are available.
"""

import json
import re
import uuid
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cache
from typing import Any
from urllib.parse import parse_qsl, unquote, urlencode
from xml.sax.saxutils import escape

_SERVICES_BY_SIGNING_NAME = {
    "ec2": "ec2",
    "iam": "iam",
    "sts": "sts",
    "kms": "kms",
    "servicequotas": "service-quotas",
    "cloudtrail": "cloudtrail",
    "tagging": "resourcegroupstaggingapi",
    "autoscaling": "autoscaling",
    "route53": "route53",
    "ssm": "ssm",
}
_SIGNING_NAMES_BY_SERVICE = {service: name for name, service in _SERVICES_BY_SIGNING_NAME.items()}
_READ_ONLY_PREFIXES = ("Describe", "Get", "List", "Lookup", "Search", "Head", "Simulate")
_CREDENTIAL_SCOPE_PATTERN = re.compile(r"Credential=([^/,\s]+)/\d+/([^/,\s]+)/([^/,\s]+)/aws4_request")
_REQUEST_ID_PATTERN = re.compile(rb"<(requestId|RequestId|RequestID)>[^<]*</\1>")


@dataclass
class AwsFault(Exception):
    """An AWS error response, with its code, message and HTTP status."""

    code: str
    message: str
    status: int = 400

    def __str__(self) -> str:
        return f"{self.code}: {self.message}"


@dataclass
class AwsRequest:
    """A call to an AWS operation.

    ``params`` uses the same names as boto3. Set ``amended`` after changing them, so that the request is
    serialized again before it is forwarded to moto.
    """

    service: str
    operation: str
    region: str
    access_key: str
    params: dict[str, Any]
    method: str
    path: str
    headers: Mapping[str, str]
    body: bytes = field(repr=False)
    request_id: str = field(default_factory=lambda: str(uuid.uuid4()))
    amended: bool = False

    @property
    def mutating(self) -> bool:
        """Whether the operation changes state. Derived from its name, like CloudTrail's ``readOnly``."""
        return not self.operation.startswith(_READ_ONLY_PREFIXES)

    @property
    def token(self) -> str | None:
        """The client token, if one was sent."""
        value = self.params.get("ClientToken")
        return str(value) if value else None

    @property
    def dry_run(self) -> bool:
        """Whether the call only checks permissions."""
        return bool(self.params.get("DryRun"))


@dataclass
class AwsResponse:
    """An HTTP response. ``result`` caches the parsed body."""

    status: int
    headers: dict[str, str]
    body: bytes
    result: dict[str, Any] | None = None


@cache
def service_model(service: str) -> Any:
    """The service's model with moto's extensions (flattened lists, timestamp formats)."""
    from moto.core.utils import get_service_model

    return get_service_model(service)


def protocol(service: str) -> str:
    """Return the wire protocol that boto3 uses for a service."""
    return str(service_model(service).resolved_protocol)


def has_dry_run(service: str, operation: str) -> bool:
    """Whether the operation takes DryRun (not every EC2 call does)."""
    shape = service_model(service).operation_model(operation).input_shape
    return shape is not None and "DryRun" in shape.members


def parse_credential_scope(authorization: str) -> tuple[str, str, str]:
    """Access key, region and signing name of a version 4 signature.

    Raises
    ------
    AwsFault
        The request is not signed.
    """
    match = _CREDENTIAL_SCOPE_PATTERN.search(authorization)
    if match is None:
        raise AwsFault("MissingAuthenticationToken", "Request is missing Authentication Token", 403)
    return match[1], match[2], match[3]


def parse_envelope(method: str, path: str, headers: Mapping[str, str], body: bytes) -> AwsRequest:
    """Build a call with its service, region and unverified access key. `parse_operation` fills in the rest.

    Raises
    ------
    AwsFault
        The request is unsigned, or the service is not emulated.
    """
    access_key, region, signing_name = parse_credential_scope(headers.get("Authorization", ""))
    service = _SERVICES_BY_SIGNING_NAME.get(signing_name)
    if service is None:
        known_services = ", ".join(sorted(_SERVICES_BY_SIGNING_NAME))
        raise AwsFault(
            "OptInRequired",
            f"You are not subscribed to the service {signing_name}. There are: {known_services}",
            403,
        )
    return AwsRequest(service, "", region, access_key, {}, method, path, dict(headers), body)


def parse_operation(call: AwsRequest, query: str) -> None:
    """Parse the operation name and parameters into `call`.

    Raises
    ------
    AwsFault
        Its service has no such operation.
    """
    is_rest = protocol(call.service) == "rest-xml"
    form = "" if is_rest else call.body.decode("utf-8", "replace")
    values = dict(parse_qsl(form or query, keep_blank_values=True))
    target = call.headers.get("X-Amz-Target", "")
    if is_rest:
        operation, path_params = _match_route(call)
    else:
        operation = target.rpartition(".")[2] or values.get("Action", "")
        path_params = {}
    model = service_model(call.service)
    if operation not in model.operation_names:
        raise AwsFault("InvalidAction", f"The action {operation!r} is not valid for this endpoint.")
    from moto.core.parse import PROTOCOL_PARSERS

    call.operation = operation
    parser = PROTOCOL_PARSERS[protocol(call.service)](model.operation_model(operation))
    request: Any = {"values": values, "body": call.body, "headers": call.headers, "url_params": path_params}
    call.params = dict(parser.parse(request))


def _match_route(call: AwsRequest) -> tuple[str, dict[str, str]]:
    """Return the operation and path parameters of a REST request."""
    path = call.path.partition("?")[0].rstrip("/")
    for name, method, pattern in _compile_routes(call.service):
        if method == call.method and (match := pattern.fullmatch(path)):
            return name, {key: unquote(value) for key, value in match.groupdict().items()}
    return f"{call.method} {path}", {}


@cache
def _compile_routes(service: str) -> list[tuple[str, str, re.Pattern[str]]]:
    model = service_model(service)
    http_bindings = ((name, model.operation_model(name).http) for name in model.operation_names)
    return [
        (
            name,
            http["method"],
            re.compile(re.sub(r"\{(\w+)\}", r"(?P<\1>[^/]+)", http["requestUri"].rstrip("/"))),
        )
        for name, http in http_bindings
    ]


def build_request(service: str, operation: str, params: Mapping[str, Any], region: str) -> AwsRequest:
    """Serialize a call as boto3 would, with a dummy signature that moto does not check."""
    from botocore.serialize import create_serializer

    model = service_model(service)
    serialized_request = create_serializer(protocol(service)).serialize_to_request(
        dict(params), model.operation_model(operation)
    )
    body = serialized_request["body"]
    body_bytes = urlencode(body).encode() if isinstance(body, dict) else body
    body_bytes = body_bytes.encode() if isinstance(body_bytes, str) else body_bytes
    headers = {key: str(value) for key, value in serialized_request["headers"].items()}
    headers["Authorization"] = (
        f"AWS4-HMAC-SHA256 Credential=meshlab/20260101/{region}/{_SIGNING_NAMES_BY_SERVICE[service]}/aws4_request, "
        "SignedHeaders=host, Signature=0"
    )
    if protocol(service) != "rest-xml":
        headers.setdefault("Content-Type", "application/x-www-form-urlencoded; charset=utf-8")
    path = serialized_request["url_path"] + (
        f"?{urlencode(serialized_request['query_string'])}" if serialized_request["query_string"] else ""
    )
    return AwsRequest(
        service,
        operation,
        region,
        "meshlab",
        dict(params),
        serialized_request["method"],
        path,
        headers,
        body_bytes,
    )


def parse_reply(call: AwsRequest, reply: AwsResponse) -> dict[str, Any]:
    """Parse a reply as boto3 would, omitting the response metadata."""
    if reply.result is None:
        from botocore.parsers import create_parser

        model = service_model(call.service).operation_model(call.operation)
        raw = {"status_code": reply.status, "headers": reply.headers, "body": reply.body}
        parsed = dict(create_parser(protocol(call.service)).parse(raw, model.output_shape))
        parsed.pop("ResponseMetadata", None)
        reply.result = parsed
    return reply.result


def parse_error(call: AwsRequest, reply: AwsResponse) -> AwsFault | None:
    """Return the error in a reply, or None if it succeeded."""
    if reply.status < 300:
        return None
    try:
        error = parse_reply(call, reply).get("Error", {})
    except Exception:  # If moto crashes, it responds with HTML, which cannot be parsed.
        error = {}
    code = str(error.get("Code") or "InternalError")
    message = str(error.get("Message") or "")
    if message.lstrip().startswith("<"):
        code = "InternalError"
        message = "An internal error has occurred"
    return AwsFault(code, message or "An internal error has occurred", reply.status)


def serialize_result(call: AwsRequest, result: Mapping[str, Any]) -> AwsResponse:
    """Serialize a result that uses boto3's field names."""
    from moto.core.serialize import SerializationContext, get_serializer_class

    serializer = get_serializer_class(call.service, protocol(call.service))
    model = service_model(call.service).operation_model(call.operation)
    serialized_response = serializer(model, context=SerializationContext(call.request_id)).serialize(
        dict(result)
    )
    body = serialized_response["body"]
    body_bytes = body.encode() if isinstance(body, str) else body
    headers = {
        **{k: str(v) for k, v in serialized_response["headers"].items()},
        "x-amzn-requestid": call.request_id,
    }
    return AwsResponse(int(serialized_response["status_code"]), headers, body_bytes, dict(result))


def serialize_error(call: AwsRequest | None, fault: AwsFault) -> AwsResponse:
    """Serialize an error in the call's wire protocol."""
    request_id = call.request_id if call else str(uuid.uuid4())
    headers = {"x-amzn-requestid": request_id}
    wire_protocol = protocol(call.service) if call else "query"
    if wire_protocol == "json":
        headers["Content-Type"] = "application/x-amz-json-1.1"
        headers["x-amzn-errortype"] = fault.code
        body = json.dumps({"__type": fault.code, "message": fault.message})
        return AwsResponse(fault.status, headers, body.encode())
    headers["Content-Type"] = "text/xml"
    error = f"<Code>{escape(fault.code)}</Code><Message>{escape(fault.message)}</Message>"
    if wire_protocol == "ec2":
        body = (
            f"<Response><Errors><Error>{error}</Error></Errors><RequestID>{request_id}</RequestID></Response>"
        )
    else:
        side = "Sender" if fault.status < 500 else "Receiver"
        inner = f"<Error><Type>{side}</Type>{error}</Error><RequestId>{request_id}</RequestId>"
        body = f"<ErrorResponse>{inner}</ErrorResponse>"
    return AwsResponse(fault.status, headers, body.encode())


def set_request_id(call: AwsRequest, reply: AwsResponse) -> AwsResponse:
    """Return the reply with the call's request ID in place of moto's constant one."""
    replacement = rb"<\1>" + call.request_id.encode() + rb"</\1>"
    headers = {
        key: value
        for key, value in reply.headers.items()
        if key.lower() in ("content-type", "x-amzn-errortype", "x-amzn-query-error", "location")
    }
    headers["x-amzn-requestid"] = call.request_id
    return AwsResponse(reply.status, headers, _REQUEST_ID_PATTERN.sub(replacement, reply.body), reply.result)
