"""Provide the ``awskms`` seal to the local OpenBao, which has none built in.

A pod never chooses the program that runs, and nothing is downloaded. The vendor's plugin is used if it is on PATH.
Otherwise a static seal replaces it, provided that the emulated KMS lets the pod use its key.
"""

import hashlib
import json
import re
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path

from meshlab.emulate.pods.hcl import parse_settings
from meshlab.emulate.pods.vault import edit_blocks
from meshlab.emulate.processes import binaries
from meshlab.live.aws.credentials import AwsCredentials
from meshlab.live.aws.errors import AwsError
from meshlab.live.aws.session import AwsSession
from meshlab.live.secret import Secret

PLUGIN = "openbao-plugin-kms-aws"
_SEAL_PATTERN = r'seal\s+"awskms"'


class SealError(Exception):
    """The pod cannot use its KMS key, so a real server would exit."""


def remove_plugin(text: str) -> str:
    """Return a configuration without the KMS plugin and its settings; unchanged if it does not declare the plugin."""
    remainder = edit_blocks(text, r'plugin\s+"kms"\s+"awskms"', lambda block: "")
    return text if remainder == text else re.sub(r"(?m)^plugin_(directory|auto_download) *=.*", "", remainder)


def provide_seal(text: str, cloud: Mapping[str, str]) -> str:
    """Make a configuration's ``awskms`` seal work. This may call the emulated KMS, with the variables in `cloud`."""
    if not re.search(_SEAL_PATTERN, text):
        return text
    if plugin := _find_plugin():
        return f"""{text}
plugin_directory = {json.dumps(str(plugin.parent))}
plugin "kms" "awskms" {{
  command = {json.dumps(plugin.name)}
}}
"""
    return edit_blocks(text, _SEAL_PATTERN, lambda block: _render_static_seal(block, cloud))


def describe_seal() -> str:
    """Describe the seal's implementation, for the emulator's status."""
    return PLUGIN if _find_plugin() else f"a static seal in place of awskms ({PLUGIN} is not on PATH)"


def _find_plugin() -> Path | None:
    try:
        return binaries.find(PLUGIN)
    except binaries.MissingBinary:
        return None


def _render_static_seal(block: str, cloud: Mapping[str, str]) -> str:
    """Derive the seal's key from the ARN of the KMS key, so that no other key opens the data. It is not a secret."""
    settings = {setting.name: "".join(setting.values) for setting in parse_settings(block)}
    if "AWS_ACCESS_KEY_ID" not in cloud:
        raise SealError("no EC2 IMDS role found")
    credentials = AwsCredentials(cloud["AWS_ACCESS_KEY_ID"], Secret(cloud["AWS_SECRET_ACCESS_KEY"]))
    region = settings.get("region") or "us-east-1"
    with closing(AwsSession(region, endpoint_url=cloud["AWS_KMS_ENDPOINT"], credentials=credentials)) as aws:
        try:
            arn = aws.call("kms", "encrypt", KeyId=settings.get("kms_key_id", ""), Plaintext=b"seal")["KeyId"]
        except AwsError as error:
            raise SealError(str(error)) from None
    return f"""seal "static" {{
  current_key_id = "{arn}"
  current_key    = "{hashlib.sha256(arn.encode()).hexdigest()}"
  disabled       = "{settings.get("disabled") == "true"}"
}}"""
