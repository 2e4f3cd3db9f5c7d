"""The spec keys that right-sizing reads: the containers of a workload, and the rules for their requests."""

from typing import Annotated, Any

from pydantic import BeforeValidator, Field, WithJsonSchema

from meshlab.base.units import parse_kubernetes_quantity
from meshlab.model.constraints import ContainerType, RequestRuleType
from meshlab.model.spec.schemas.base import SpecModel
from meshlab.model.spec.schemas.scheduling_values import Cores
from meshlab.model.spec.schemas.values import Size


def _validate_quantity(value: Any) -> str:
    amount = parse_kubernetes_quantity(value)
    if amount is None or not 0 <= amount <= 2.0**60:
        raise ValueError(f"expected a Kubernetes quantity such as 500m or 2Gi, got {str(value)[:80]!r}")
    return str(value)


Quantity = Annotated[str, BeforeValidator(_validate_quantity), WithJsonSchema({"type": ["number", "string"]})]


class ContainerSpec(SpecModel):
    name: str = Field(description="Container name.")
    cores: Cores = Field(0.0, description="CPU request.")
    memory: Size = Field(0.0, description="Memory request.")
    cpu_limit: Cores = Field(0.0, description="CPU limit; 0: none.")
    memory_limit: Size = Field(0.0, description="Memory limit; 0: none.")
    type: ContainerType = Field(
        "app", description="`sidecar` is a native sidecar; `pod` holds pod-level resources."
    )
    injected: bool = Field(False, description="It is in the pods, but not in their template.")
    oom_killed: bool = Field(False, description="It was last terminated for lack of memory.")


class RequestRuleSpec(SpecModel):
    type: RequestRuleType = Field(description="How it restricts right-sizing.")
    source: str = Field(description="The object or setting, such as LimitRange/defaults.")
    resource: str = Field("", description="`cpu`, `memory`, or a quota's key such as `limits.cpu`.")
    container: str = Field("", description="The container that an autoscaler measures; default: all.")
    min: Quantity = Field("", description="A LimitRange's minimum.")
    max: Quantity = Field("", description="A LimitRange's maximum, or a quota's hard limit.")
    max_ratio: Quantity = Field("", description="A LimitRange's `maxLimitRequestRatio`.")
    used: Quantity = Field("", description="The used part of a quota.")
    surge: bool = Field(False, description="A rollout needs quota for one more pod.")
