"""The results that have values for later steps or for reports. Their stored keys must not change."""

from dataclasses import dataclass
from typing import Any

from meshlab.provision.plan.outcome import Result
from meshlab.provision.plan.settings import setting


@dataclass(frozen=True, kw_only=True)
class AccountResult(Result):
    """The AWS account and region of a run, and the id and name of the Talos AMI there."""

    account: str = ""
    region: str = ""
    image: str | None = None
    image_name: str = ""


@dataclass(frozen=True, kw_only=True)
class AwsResult(Result):
    """The ARN of a KMS key, or the public address of an instance."""

    arn: str = ""
    public_ip: str | None = None


@dataclass(frozen=True, kw_only=True)
class MachineResult(Result):
    """A machine's UUID in Omni, the fingerprint of its certificate, or whether it has a config."""

    uuid: str = ""
    fingerprint: str = ""
    configured: bool | None = None


@dataclass(frozen=True, kw_only=True)
class SnapshotResult(Result):
    """The name under which a snapshot of etcd or Vault was saved."""

    name: str = setting(key="copy", default="")


@dataclass(frozen=True, kw_only=True)
class ReadinessResult(Result):
    """The workloads before a disruption (empty if unknown), or that their return could not be verified."""

    baseline: dict[str, Any] | None = None
    unverified: bool = False


@dataclass(frozen=True, kw_only=True)
class NamespaceResult(Result):
    """Whether a removal has kept a namespace. The message gives the reason."""

    is_kept: bool = setting(key="left", default=False)


@dataclass(frozen=True, kw_only=True)
class VerificationReport(Result):
    """The required and the optional checks of a verification, and the addresses of the verified chains."""

    required: tuple[dict[str, Any], ...] = setting(key="claims", default=(), always=True)
    optional: tuple[dict[str, Any], ...] = setting(key="skipped", default=(), always=True)
    chain_addresses: list[dict[str, Any]] | None = None
