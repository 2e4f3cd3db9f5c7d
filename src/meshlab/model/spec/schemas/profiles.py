"""The schema of a platform profile, as the `profiles` key of a spec and ``data/platform.yaml`` write it."""

from typing import Annotated, Literal

from pydantic import AfterValidator, Field, StringConstraints

from meshlab.model.components import Controller
from meshlab.model.constraints import VolumeType
from meshlab.model.platform.health_checks import HealthCheck, compile_expression
from meshlab.model.spec.schemas.base import Name, SpecModel
from meshlab.model.spec.schemas.scheduling_values import Selector
from meshlab.model.spec.schemas.values import Duration, Share

MAX_VOLUME_REPLICAS = 100
Pattern = Annotated[str, StringConstraints(min_length=1, max_length=253)]


def _check_expression(text: str) -> str:
    compile_expression(text)
    return text


def _refuse_secrets(kind: str) -> str:
    if kind == "Secret":
        raise ValueError("meshlab does not read Secrets")
    return kind


class HealthCheckSpec(SpecModel):
    """A condition that must hold before maintenance takes a node down."""

    api_version: str = Field(
        pattern=r"^([a-z0-9][a-z0-9.-]*/)?[a-z][a-z0-9]*$", description="API version, such as `apps/v1`."
    )
    kind: Annotated[str, AfterValidator(_refuse_secrets)] = Field(
        pattern=r"^[A-Z][A-Za-z0-9]*$", description="Kind of the objects, such as `Deployment`."
    )
    expr: Annotated[str, AfterValidator(_check_expression)] = Field(
        max_length=2000, description="CEL expression that each object must satisfy."
    )
    namespace: Name | Literal[""] = Field("", description="Checks only this namespace.")
    name: str = Field("", description="Checks only the object with this name.")
    selector: Selector = Field("", description="Checks only the objects with these labels.")
    description: str = Field("", description="The requirement in words, shown while the run waits.")
    optional: bool = Field(False, description="It passes if the cluster has no such object.")


def _build_health_checks(specs: tuple[HealthCheckSpec, ...]) -> tuple[HealthCheck, ...]:
    return tuple(HealthCheck(**dict(spec)) for spec in specs)


class ProfileSpec(SpecModel):
    """Platform software. A profile with the name of a bundled one changes only the keys that it states."""

    name: Name = Field(description="Unique name.")
    images: tuple[Pattern, ...] = Field((), description="Recognises pods by image, such as `acme/db*`.")
    selectors: tuple[Selector, ...] = Field((), description="Recognises pods by their labels.")
    names: tuple[Pattern, ...] = Field((), description="Recognises workloads by name.")
    controllers: tuple[Controller, ...] = Field((), description="Recognises only these; default: all.")
    spans_workloads: bool = Field(False, description="Its workloads in one namespace form one service.")
    quorum: Literal["one", "majority", "all"] = Field("one", description="Pods that must be ready.")
    failover: Duration = Field(0.0, description="Time to replace a failed leader; 0: there is no leader.")
    switchover: Duration = Field(0.0, description="Outage when the leader shuts down cleanly.")
    operator: Name | Literal[""] = Field(
        "", description="Profile of the operator that promotes a replica once the leader is NotReady."
    )
    leader_selector: Selector = Field("", description="Labels of the leading pod, for imports.")
    dependents: Literal["none", "applications", "new-pods"] = Field(
        "none", description="What fails with it: all applications, or pod creation in other namespaces."
    )
    system: bool = Field(False, description="It does not depend on cluster DNS.")
    budget_per_node: bool = Field(
        False, description="Its operator adjusts its disruption budgets so that one node drains at a time."
    )
    drivers: tuple[Pattern, ...] = Field((), description="Recognises volumes by CSI driver or provisioner.")
    attachment: VolumeType = Field("attached", description="Type of its ReadWriteOnce volumes.")
    ignored_paths: tuple[Pattern, ...] = Field((), description="Host paths that hold no application data.")
    replicas: int = Field(1, ge=1, le=MAX_VOLUME_REPLICAS, description="Default copies of each volume.")
    replicas_parameter: str = Field("", description="StorageClass parameter that sets the copies.")
    min_replicas: Literal["one", "half"] = Field("one", description="Copies needed for I/O, rounded up.")
    stored_on: tuple[Name, ...] = Field(
        (), description="Profiles whose nodes hold the copies, or `workers`; the first with nodes counts."
    )
    spreads_over_zones: bool = Field(False, description="Copies go to different zones where possible.")
    raw_devices: bool = Field(False, description="It cannot use the system disk.")
    usable_share: Share = Field(1.0, description="Share of a disk that it fills by default, such as 70%.")
    needs: tuple[Name, ...] = Field((), description="Profiles of the workloads that its volumes depend on.")
    health_checks: Annotated[tuple[HealthCheckSpec, ...], AfterValidator(_build_health_checks)] = Field(
        (), description="Conditions that must hold before maintenance takes a node down."
    )
    note: str = Field("", description="An assumption, shown with results that rely on the profile.")
    source: str = Field("", description="The vendor's description of this behaviour.")
