"""The schema of the constraints on scheduling, evicting and admitting pods."""

from typing import Any

from pydantic import ConfigDict, Field, model_validator

from meshlab.model.spec.schemas.base import SpecModel
from meshlab.model.spec.schemas.scheduling_values import LabelKey, PodCount, Selector

MAX_PODS = 150_000
"""The number of pods that Kubernetes supports in one cluster."""


class TopologyTerm(SpecModel):
    """A constraint over topology domains. A bare name, such as `zone`, is short for `{topology: zone}`."""

    topology: LabelKey = Field(description="`node`, `host`, `zone`, `site` or a node label.")
    selector: Selector = Field("", description="Pods to count; default: this workload's.")
    required: bool = Field(True, description="If false, only a preference.")

    @model_validator(mode="before")
    @classmethod
    def _expand(cls, value: Any) -> Any:
        return {"topology": value} if isinstance(value, str) else value

    model_config = ConfigDict(json_schema_extra={"type": ["object", "string"]})


class AffinitySpec(TopologyTerm):
    namespaces: tuple[str, ...] = Field((), description="Default: the workload's; `*`: all.")


class SpreadSpec(TopologyTerm):
    max_skew: int = Field(1, ge=1, le=MAX_PODS, description="Largest difference in pods between domains.")
    min_domains: int = Field(1, ge=1, description="Minimum number of eligible domains.")
    honor_node_affinity: bool = Field(True, description="`nodeAffinityPolicy: Honor`.")
    honor_taints: bool = Field(False, description="`nodeTaintsPolicy: Honor`.")


class DisruptionBudgetSpec(SpecModel):
    min_available: PodCount | None = Field(None, description="Pods that must stay ready, such as 2 or 50%.")
    max_unavailable: PodCount | None = Field(None, description="Pods that may be unavailable.")
    name: str = Field("", description="Workloads of a namespace that give the same name share the budget.")
    evicts_unhealthy: bool = Field(False, description="`unhealthyPodEvictionPolicy: AlwaysAllow`.")
    blocked: str = Field("", description="Why Kubernetes allows no disruption, whatever the limit.")


class WebhookSpec(SpecModel):
    namespaces: tuple[str, ...] = Field((), description="Namespaces that it checks; default: all.")
    except_namespaces: tuple[str, ...] = Field((), description="Namespaces that it skips.")
    selector: Selector = Field("", description="Pods that it checks; default: all.")
