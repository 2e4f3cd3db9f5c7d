"""Verification of AWS Signature Version 4.

Errors use the codes of the called service. Sources: "Create a signed AWS API request" (IAM user guide); "Common
errors" of the EC2, IAM and KMS API references.
"""

import hashlib
import hmac
import re
import secrets
import string
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from urllib.parse import parse_qsl, quote

from meshlab.emulate.aws.wire import AwsFault, AwsRequest, protocol
from meshlab.live.aws.credentials import AwsCredentials
from meshlab.live.secret import Secret

_MAX_CLOCK_SKEW = timedelta(minutes=15)
_AUTHORIZATION_PATTERN = re.compile(
    r"AWS4-HMAC-SHA256\s+Credential=(?P<key>[^/,\s]+)/(?P<scope>[^,\s]+),\s*"
    r"SignedHeaders=(?P<headers>[^,\s]+),\s*Signature=(?P<signature>[0-9a-f]{64})\s*"
)


def generate_credentials() -> AwsCredentials:
    """Generate a random access key in AWS format."""
    letters = string.ascii_uppercase + "234567"
    key = "AKIA" + "".join(secrets.choice(letters) for _ in range(16))
    return AwsCredentials(key, Secret(secrets.token_urlsafe(30), name="AWS secret key"))


@dataclass(frozen=True)
class AuthErrorSpec:
    """An authentication error, with its code and HTTP status for each wire protocol."""

    ec2: tuple[str, int]
    query: tuple[str, int]
    json: tuple[str, int]
    message: str

    def to_fault(self, call: AwsRequest) -> AwsFault:
        """Return the error in the form that the called service uses."""
        code, status = {"ec2": self.ec2, "json": self.json}.get(protocol(call.service), self.query)
        message = "AWS was not able to validate the provided access credentials"
        return AwsFault(code, message if code == "AuthFailure" else self.message, status)


UNSIGNED_REQUEST = AuthErrorSpec(
    ("MissingAuthenticationToken", 403),
    ("MissingAuthenticationToken", 403),
    ("MissingAuthenticationTokenException", 403),
    "Request is missing Authentication Token",
)
UNKNOWN_KEY = AuthErrorSpec(
    ("AuthFailure", 401),
    ("InvalidClientTokenId", 403),
    ("UnrecognizedClientException", 400),
    "The security token included in the request is invalid.",
)
WRONG_SIGNATURE = AuthErrorSpec(
    ("AuthFailure", 401),
    ("SignatureDoesNotMatch", 403),
    ("InvalidSignatureException", 400),
    "The request signature we calculated does not match the signature you provided. Check your AWS Secret Access Key "
    "and signing method. Consult the service documentation for details.",
)
EXPIRED_SIGNATURE = AuthErrorSpec(
    ("RequestExpired", 400),
    ("SignatureDoesNotMatch", 403),
    ("InvalidSignatureException", 400),
    "Signature expired: the request is more than 15 minutes away from the time of this cloud.",
)


def check(call: AwsRequest, query: str, credentials: AwsCredentials, now: datetime) -> None:
    """Verify that a call is unmodified, signed with `credentials`, and dated within 15 minutes of `now`.

    Parameters
    ----------
    query
        The raw query string of the URL.

    Raises
    ------
    AwsFault
        Verification failed.
    """
    headers = {name.lower(): " ".join(value.split()) for name, value in call.headers.items()}
    authorization = _AUTHORIZATION_PATTERN.fullmatch(headers.get("authorization", ""))
    timestamp = headers.get("x-amz-date", "")
    if authorization is None or not timestamp:
        raise UNSIGNED_REQUEST.to_fault(call)
    if not hmac.compare_digest(authorization["key"].encode(), credentials.access_key.encode()):
        raise UNKNOWN_KEY.to_fault(call)
    signed_headers = authorization["headers"].split(";")
    required_headers = {"host", *(name for name in headers if name.startswith("x-amz-"))}
    if not required_headers <= set(signed_headers) or not authorization["scope"].startswith(
        f"{timestamp[:8]}/"
    ):
        raise WRONG_SIGNATURE.to_fault(call)
    canonical_request = _build_canonical_request(call, query, headers, signed_headers)
    expected = _compute_signature(
        credentials.secret_key, timestamp, authorization["scope"], canonical_request
    )
    if not hmac.compare_digest(expected, authorization["signature"]):
        raise WRONG_SIGNATURE.to_fault(call)
    if abs(now - _parse_timestamp(timestamp, call)) > _MAX_CLOCK_SKEW:
        raise EXPIRED_SIGNATURE.to_fault(call)


def _build_canonical_request(
    call: AwsRequest, query: str, headers: Mapping[str, str], signed_headers: list[str]
) -> str:
    """Build the canonical request. The body hash is always computed, never taken from a header."""
    pairs = sorted(
        (quote(name, safe="-_.~"), quote(value, safe="-_.~"))
        for name, value in parse_qsl(query, keep_blank_values=True)
    )
    return "\n".join(
        [
            call.method,
            quote(call.path.partition("?")[0], safe="/-_.~"),
            "&".join(f"{name}={value}" for name, value in pairs),
            *(f"{name}:{headers.get(name, '')}" for name in signed_headers),
            "",
            ";".join(signed_headers),
            hashlib.sha256(call.body).hexdigest(),
        ]
    )


def _compute_signature(secret: Secret[str], timestamp: str, scope: str, canonical_request: str) -> str:
    key = f"AWS4{secret.reveal()}".encode()
    for part in scope.split("/"):
        key = hmac.digest(key, part.encode(), "sha256")
    digest = hashlib.sha256(canonical_request.encode()).hexdigest()
    text = f"AWS4-HMAC-SHA256\n{timestamp}\n{scope}\n{digest}"
    return hmac.digest(key, text.encode(), "sha256").hex()


def _parse_timestamp(timestamp: str, call: AwsRequest) -> datetime:
    try:
        return datetime.strptime(timestamp, "%Y%m%dT%H%M%SZ").replace(tzinfo=UTC)
    except ValueError:
        raise WRONG_SIGNATURE.to_fault(call) from None
