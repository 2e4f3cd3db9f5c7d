"""The schema of the key `monitoring`."""

import re

from pydantic import Field, field_validator

from meshlab.base.messages.sanitize import join_names
from meshlab.model.profiles import CHAINS
from meshlab.model.spec.schemas.base import SpecModel
from meshlab.model.spec.schemas.scheduling_values import LabelMap


class MonitoringSpec(SpecModel):
    """Your Prometheus. The chain clients, Vault and etcd then serve metrics to it."""

    namespace: str = Field(description="The namespace in which Prometheus runs.")
    labels: LabelMap = Field((), description="The labels by which Prometheus selects monitors and rules.")
    exporters: tuple[str, ...] = Field(
        (), description="The chains without metrics of their own for which you run an exporter."
    )

    @field_validator("namespace")
    @classmethod
    def _check_namespace(cls, namespace: str) -> str:
        if not re.fullmatch(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?", namespace):
            raise ValueError("expected the name of a namespace: at most 63 lowercase letters, digits and '-'")
        return namespace

    @field_validator("exporters")
    @classmethod
    def _check_exporters(cls, roles: tuple[str, ...]) -> tuple[str, ...]:
        known = [role for role, chain in CHAINS.items() if chain.deployment.exporter]
        if unknown := [role for role in roles if role not in known]:
            raise ValueError(f"meshlab knows no exporter for {unknown[0]!r}: list only {join_names(known)}")
        return roles
