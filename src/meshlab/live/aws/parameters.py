"""One text in the account that is written only by who has read its latest version (Systems Manager's Parameter Store).

It needs no table and no bucket, and a standard parameter costs nothing. Source: the API reference of `PutParameter`.
"""

from __future__ import annotations

from meshlab.live.aws.errors import AwsError, ErrorKind
from meshlab.live.aws.session import AwsSession


def read(aws: AwsSession, name: str) -> tuple[str, int]:
    """A parameter's text and version; nothing and 0 where there is none."""
    try:
        found = aws.call("ssm", "get_parameter", Name=name)["Parameter"]
    except AwsError as error:
        if error.kind is ErrorKind.NOT_FOUND:
            return "", 0
        raise
    return str(found["Value"]), int(found["Version"])


def write(aws: AwsSession, name: str, text: str, version: int) -> bool:
    """Writes the version after the one that was read; False where somebody else has written that.

    Only the first is refused where it is there. Of later ones AWS tells the number: who came second puts back what the
    first has written.
    """
    try:
        written = _put(aws, name, text, overwrite=version > 0)
    except AwsError as error:
        if error.code == "ParameterAlreadyExists":
            return False
        raise
    if written > version + 1:
        _put(aws, name, read(aws, f"{name}:{written - 1}")[0], overwrite=True)
    return written <= version + 1


def delete(aws: AwsSession, name: str) -> None:
    """Takes a parameter away, with all its versions."""
    aws.call("ssm", "delete_parameter", Name=name)


def _put(aws: AwsSession, name: str, text: str, *, overwrite: bool) -> int:
    return int(
        aws.call("ssm", "put_parameter", Name=name, Value=text, Type="String", Overwrite=overwrite)["Version"]
    )
