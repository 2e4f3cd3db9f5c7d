"""One text in the account that is written only by who has read its latest version (Systems Manager's Parameter Store).

It needs no table and no bucket, and a standard parameter costs nothing. AWS refuses no write but a second first one; it
numbers them, though. So each version begins with the number that its writer expected, and one that got another is void:
of all who have read the same version, just one counts. Source: the API reference of `PutParameter`.
"""

from __future__ import annotations

from meshlab.live.aws.errors import AwsError, ErrorKind
from meshlab.live.aws.session import AwsSession
from meshlab.model import LiveError


class Foreign(LiveError):
    """The parameter holds what somebody else has put there."""


def read(aws: AwsSession, name: str) -> tuple[str, int]:
    """The latest text of a parameter that counts, and the latest version of all; nothing and 0 where there is none.

    Raises
    ------
    Foreign
        It was not written by `write`.
    """
    value, latest = _got(aws, name)
    version = latest
    while version:
        expected, _, text = value.partition(" ")
        if not expected.isdecimal():
            raise Foreign(f"SSM parameter {name} has a value that meshlab did not write: delete it")
        if int(expected) == version:
            return text, latest
        value, version = _got(aws, f"{name}:{version - 1}") if version > 1 else ("", 0)
    return "", latest


def write(aws: AwsSession, name: str, text: str, version: int) -> bool:
    """Writes the version after the one that was read; False, and it is void, where somebody else has written that."""
    value = f"{version + 1} {text}"
    try:
        written = aws.call(
            "ssm", "put_parameter", Name=name, Value=value, Type="String", Overwrite=version > 0
        )
    except AwsError as error:
        if error.code == "ParameterAlreadyExists":
            return False
        raise
    return int(written["Version"]) == version + 1


def delete(aws: AwsSession, name: str) -> None:
    """Takes a parameter away, with all its versions. AWS asks for 30 s before its name is used again."""
    aws.call("ssm", "delete_parameter", Name=name)


def _got(aws: AwsSession, name: str) -> tuple[str, int]:
    try:
        found = aws.call("ssm", "get_parameter", Name=name)["Parameter"]
    except AwsError as error:
        if error.kind is ErrorKind.NOT_FOUND:
            return "", 0
        raise
    return str(found["Value"]), int(found["Version"])
