"""Compare-and-swap on a string in SSM Parameter Store.

A standard parameter is free and needs no table or bucket. Parameter Store has conditional creation and version
numbers, but no conditional update. Each value therefore starts with the version that its writer expected, and
is ignored if it was assigned another. Only one of several concurrent writers succeeds. Source: the API
reference of `PutParameter`.
"""

from meshlab.live.aws.errors import AwsError, ErrorKind
from meshlab.live.aws.session import AwsSession
from meshlab.model import LiveError


class ForeignParameterError(LiveError):
    """The parameter has a value that meshlab did not write."""


def read(aws: AwsSession, name: str) -> tuple[str, int]:
    """Return the latest valid text and the latest version number, or ("", 0) if the parameter is missing.

    Raises
    ------
    ForeignParameterError
        The value was not written by `write`.
    """
    value, latest_version = _get_parameter(aws, name)
    version = latest_version
    while version:
        expected_version, _, text = value.partition(" ")
        if not expected_version.isdecimal():
            raise ForeignParameterError(
                f"SSM parameter {name} has a value that meshlab did not write: delete it"
            )
        if int(expected_version) == version:
            return text, latest_version
        # This version's writer lost a race, so read the previous version (`NAME:VERSION`).
        value, version = _get_parameter(aws, f"{name}:{version - 1}") if version > 1 else ("", 0)
    return "", latest_version


def write(aws: AwsSession, name: str, text: str, version: int) -> bool:
    """Write the successor of `version`. Return False if another writer was first, which voids this write."""
    value = f"{version + 1} {text}"
    try:
        response = aws.call(
            "ssm", "put_parameter", Name=name, Value=value, Type="String", Overwrite=version > 0
        )
    except AwsError as error:
        if error.code == "ParameterAlreadyExists":
            return False
        raise
    return int(response["Version"]) == version + 1


def delete(aws: AwsSession, name: str) -> None:
    """Delete a parameter and all its versions. AWS advises waiting 30 s before reusing the name."""
    aws.call("ssm", "delete_parameter", Name=name)


def _get_parameter(aws: AwsSession, name: str) -> tuple[str, int]:
    try:
        parameter = aws.call("ssm", "get_parameter", Name=name)["Parameter"]
    except AwsError as error:
        if error.kind is ErrorKind.NOT_FOUND:
            return "", 0
        raise
    return str(parameter["Value"]), int(parameter["Version"])
