"""The schema of the key `backups`."""

import re

from pydantic import Field, ValidationInfo, field_validator

from meshlab.model.spec.schemas.base import SpecModel
from meshlab.model.spec.schemas.values import Duration

_PATTERNS_AND_EXAMPLES = {
    "url": (
        r"s3://[a-z0-9][a-z0-9.-]{1,61}[a-z0-9](?:/[A-Za-z0-9_-][A-Za-z0-9_.-]*)*/?",
        "s3://bucket/prefix",
    ),
    "region": (r"[a-z0-9-]+", "eu-west-1"),
    "endpoint": (r"|https?://[A-Za-z0-9.:\[\]-]+/?", "https://s3.example.com, without a login or a path"),
}
_CRON_HOURS = (1, 2, 3, 4, 6, 8, 12, 24)
"""A cron schedule has equal intervals only if they divide a day."""


class BackupsSpec(SpecModel):
    """The S3 bucket to which the cluster uploads encrypted snapshots of Vault and, without Omni, of etcd."""

    url: str = Field(description="The bucket and a prefix, as s3://BUCKET/PREFIX.")
    region: str = Field(
        description="The bucket's region. Most other servers than Amazon S3 expect us-east-1."
    )
    endpoint: str = Field("", description="URL of an S3-compatible server; default: Amazon S3.")
    every: Duration = Field(3600.0, description="Interval, in whole hours that divide a day.")

    @field_validator("url", "region", "endpoint")
    @classmethod
    def _check_form(cls, text: str, info: ValidationInfo) -> str:
        pattern, example = _PATTERNS_AND_EXAMPLES[str(info.field_name)]
        if not re.fullmatch(pattern, text):
            raise ValueError(f"expected a value such as {example}")
        return text.rstrip("/")

    @field_validator("every")
    @classmethod
    def _check_interval(cls, interval_s: float) -> float:
        if interval_s / 3600 not in _CRON_HOURS:
            raise ValueError(f"expected one of {', '.join(f'{hours}h' for hours in _CRON_HOURS)}")
        return interval_s
