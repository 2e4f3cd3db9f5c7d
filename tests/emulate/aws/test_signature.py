"""Request authentication, checked against botocore's signer, and rejection of browser requests."""

from __future__ import annotations

import http.client
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials as BotoCredentials

from fakes.awslab import AwsLab, expect_error_code, make_client
from meshlab.emulate.aws import signature, wire
from meshlab.live.aws.credentials import AwsCredentials
from meshlab.live.secret import Secret

KEY = AwsCredentials("AKIAEXAMPLEEXAMPLEEX", Secret("a secret of forty characters, more or less"))
NOW = datetime(2026, 11, 29, 12, 0, tzinfo=UTC)


def sign_request(
    monkeypatch: pytest.MonkeyPatch,
    *,
    service: str = "ec2",
    body: bytes = b"Action=DescribeVpcs&Version=2016-11-15",
    query: str = "",
    credentials: AwsCredentials = KEY,
    **headers: str,
) -> wire.AwsRequest:
    """Sign a request with botocore and parse it as the server does."""
    import botocore.auth

    monkeypatch.setattr(
        botocore.auth, "get_current_datetime", lambda *_: NOW.replace(tzinfo=None), raising=False
    )
    url = "http://127.0.0.1:5000/" + (f"?{query}" if query else "")
    request = AWSRequest("POST", url, headers={"Host": "127.0.0.1:5000", **headers}, data=body)
    pair = BotoCredentials(credentials.access_key, credentials.secret_key.reveal())
    SigV4Auth(pair, service, "us-east-1").add_auth(request)
    return wire.parse_envelope("POST", "/" + (f"?{query}" if query else ""), dict(request.headers), body)


def parse_signing_time(call: wire.AwsRequest) -> datetime:
    return datetime.strptime(call.headers["X-Amz-Date"], "%Y%m%dT%H%M%SZ").replace(tzinfo=UTC)


def check_signature(
    call: wire.AwsRequest, *, query: str = "", late: timedelta = timedelta(0), key: AwsCredentials = KEY
) -> str:
    """Return the error code, or "passes" if the signature is valid."""
    try:
        signature.check(call, query, key, parse_signing_time(call) + late)
    except wire.AwsFault as fault:
        return fault.code
    return "passes"


@pytest.mark.parametrize("query", ["", "b=2&a=1", "a=x%20y&a=%2F~&c=", "z=%C3%A9"])
@pytest.mark.parametrize("body", [b"", b"Action=DescribeVpcs", "é".encode()])
def test_botocore_signature_is_accepted(monkeypatch: pytest.MonkeyPatch, query: str, body: bytes) -> None:
    assert check_signature(sign_request(monkeypatch, query=query, body=body), query=query) == "passes"


@pytest.mark.parametrize("header", ["X-Amz-Target", "X-Amz-Security-Token"])
def test_modified_signed_header_is_rejected(monkeypatch: pytest.MonkeyPatch, header: str) -> None:
    call = sign_request(monkeypatch, **{header: "one   two "})
    assert check_signature(call) == "passes"
    call.headers = {**call.headers, header: "another"}
    assert check_signature(call) == "AuthFailure"


def test_unsigned_amz_header_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    call = sign_request(monkeypatch)
    call.headers = {**call.headers, "X-Amz-Target": "TrentService.CreateKey"}
    assert check_signature(call) == "AuthFailure"


def test_modified_body_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    call = sign_request(monkeypatch)
    call.body = b"Action=DeleteVpc&VpcId=vpc-1"
    assert check_signature(call) == "AuthFailure"


def test_modified_query_or_path_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    call = sign_request(monkeypatch, query="a=1")
    assert check_signature(call, query="a=2") == "AuthFailure"
    call.path = "/moto-api/reset"
    assert check_signature(call, query="a=1") == "AuthFailure"


@pytest.mark.parametrize(
    ("late", "expected"), [(14, "passes"), (16, "RequestExpired"), (-16, "RequestExpired")]
)
def test_signature_expires_after_15_minutes(
    monkeypatch: pytest.MonkeyPatch, late: int, expected: str
) -> None:
    assert check_signature(sign_request(monkeypatch), late=timedelta(minutes=late)) == expected


@pytest.mark.parametrize(
    ("service", "unknown_key", "wrong_secret"),
    [
        ("ec2", "AuthFailure", "AuthFailure"),
        ("sts", "InvalidClientTokenId", "SignatureDoesNotMatch"),
        ("kms", "UnrecognizedClientException", "InvalidSignatureException"),
    ],
)
def test_error_codes_are_service_specific(
    monkeypatch: pytest.MonkeyPatch, service: str, unknown_key: str, wrong_secret: str
) -> None:
    call = sign_request(monkeypatch, service=service)
    assert check_signature(call, key=AwsCredentials("AKIAANOTHERANOTHERAN", KEY.secret_key)) == unknown_key
    assert check_signature(call, key=AwsCredentials(KEY.access_key, Secret("another"))) == wrong_secret


def test_generated_credentials_are_unique() -> None:
    first = signature.generate_credentials()
    other = signature.generate_credentials()
    assert first.access_key != other.access_key
    assert first.secret_key.reveal() != other.secret_key.reveal()
    assert len(first.secret_key.reveal()) == 40


@pytest.mark.parametrize(
    ("service", "operation", "unknown_key", "wrong_secret"),
    [
        ("ec2", "describe_vpcs", "AuthFailure", "AuthFailure"),
        ("iam", "list_roles", "InvalidClientTokenId", "SignatureDoesNotMatch"),
        ("kms", "list_keys", "UnrecognizedClientException", "InvalidSignatureException"),
    ],
)
def test_wrong_key_or_secret_is_rejected(
    lab: AwsLab, service: str, operation: str, unknown_key: str, wrong_secret: str
) -> None:
    valid = lab.cloud.credentials
    for credentials, expected in (
        (AwsCredentials("AKIAANOTHERANOTHERAN", valid.secret_key), unknown_key),
        (AwsCredentials(valid.access_key, Secret("guessed")), wrong_secret),
    ):
        caller = make_client(lab.cloud.endpoint, service, credentials=credentials)
        assert expect_error_code(getattr(caller, operation)) == expected
        caller.close()
    assert len(lab.cloud.log) == 0  # No request got past authentication.


def test_unsupported_service_is_not_forwarded(lab: AwsLab) -> None:
    caller = make_client(lab.cloud.endpoint, "batch", credentials=lab.cloud.credentials)
    with pytest.raises(Exception, match=r"403|OptInRequired"):
        caller.register_job_definition(jobDefinitionName="x", type="container")
    caller.close()


def send_raw_request(
    lab: AwsLab, method: str, path: str, body: bytes = b"", **headers: str
) -> tuple[int, dict[str, str], bytes]:
    host, _, port = lab.cloud.endpoint.removeprefix("http://").partition(":")
    connection = http.client.HTTPConnection(host, int(port), timeout=20)
    try:
        connection.request(
            method, path, body, {name.replace("_", "-"): value for name, value in headers.items()}
        )
        response = connection.getresponse()
        return response.status, dict(response.getheaders()), response.read()
    finally:
        connection.close()


@pytest.mark.parametrize("method", ["GET", "POST", "OPTIONS"])
@pytest.mark.parametrize(
    "path", ["/", "/moto-api/data.json", "/moto-api/reset", "/moto-api/", "/latest/meta-data/"]
)
def test_cross_origin_request_is_forbidden(lab: AwsLab, method: str, path: str) -> None:
    status, headers, body = send_raw_request(lab, method, path, Origin="http://evil.example")
    assert status == 403
    assert not [name for name in headers if name.lower().startswith("access-control")]
    assert b"moto" not in body


@pytest.mark.parametrize("host", ["rebind.evil.example", "rebind.evil.example:80", "127.0.0.1:1", ""])
def test_foreign_host_header_is_rejected(lab: AwsLab, host: str) -> None:
    assert send_raw_request(lab, "POST", "/", b"Action=DescribeVpcs", Host=host)[0] in (400, 403)


@pytest.mark.parametrize(
    "path", ["/moto-api/data.json", "/moto-api/reset", "/moto-api/", "/v1/registerjobdefinition"]
)
def test_moto_admin_paths_are_forbidden(lab: AwsLab, path: str) -> None:
    assert send_raw_request(lab, "GET", path)[0] == 403
    assert send_raw_request(lab, "POST", path)[0] == 403


def test_unsigned_request_gets_aws_error_code(lab: AwsLab) -> None:
    status, _, body = send_raw_request(lab, "POST", "/", b"Action=DescribeVpcs&Version=2016-11-15")
    assert (status, b"MissingAuthenticationToken" in body) == (403, True)


def test_endpoint_rejects_modified_body(lab: AwsLab, monkeypatch: Any) -> None:
    valid = lab.cloud.credentials
    host = lab.cloud.endpoint.removeprefix("http://")
    request = AWSRequest(
        "POST", lab.cloud.endpoint + "/", headers={"Host": host}, data=b"Action=DescribeVpcs"
    )
    SigV4Auth(BotoCredentials(valid.access_key, valid.secret_key.reveal()), "ec2", "us-east-1").add_auth(
        request
    )
    headers = {name.replace("-", "_"): value for name, value in request.headers.items()}
    status, _, body = send_raw_request(lab, "POST", "/", b"Action=DeleteVpc&VpcId=vpc-1", **headers)
    assert (status, b"AuthFailure" in body) == (401, True)
