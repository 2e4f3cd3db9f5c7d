"""The schema of the servers that can be rented or bought."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import TYPE_CHECKING, Annotated, Any

from pydantic import BeforeValidator, ConfigDict, Field, WrapValidator, field_validator

from meshlab.model.components.offers import Offer
from meshlab.model.spec.schemas.base import Name, SpecModel
from meshlab.model.spec.schemas.values import Duration, Rate, Size, Usd

_REPEATED_DISK_PATTERN = re.compile(r"([1-9]\d?)\s*[x\u00d7*]\s*(.+)", re.IGNORECASE)


def split_disks(text: str) -> list[str]:
    """Return the size of each disk in a provider's notation.

    Examples
    --------
    >>> split_disks("2 x 3.84TB + 960GB")
    ['3.84TB', '3.84TB', '960GB']
    """
    sizes = []
    for part in map(str.strip, re.split(r"(?<![eE])\+", text)):
        if repeated := _REPEATED_DISK_PATTERN.fullmatch(part):
            sizes += [repeated[2]] * int(repeated[1])
        else:
            sizes.append(part)
    return sizes


def _list_disks(value: Any) -> Any:
    if isinstance(value, str):
        return split_disks(value)
    return value if isinstance(value, list | tuple) else [value]


class OfferSpec(SpecModel):
    """A server that can be rented or bought. In the list, a file name stands for the offers of that CSV file."""

    name: Name = Field(description="The provider's name for it.")
    sites: tuple[Name, ...] = Field((), description="Where it can be ordered; default: every hosted site.")
    cores: int = Field(gt=0, le=100_000, description="CPU cores.")
    memory: Size = Field(description="RAM, such as 384GiB.")
    storage: Annotated[tuple[Size, ...], BeforeValidator(_list_disks)] = Field(
        description="NVMe data disks, such as 7.68TB or 2 x 3.84TB.",
        json_schema_extra={"type": ["array", "string"]},
    )
    network_rate: Rate = Field(0.0, description="Network bandwidth, such as 10Gbps.")
    monthly_cost: float = Field(ge=0, le=1e9, description="USD per month, with space, power and port.")
    setup_cost: float = Field(0.0, ge=0, le=1e9, description="USD, once.")
    purchase_cost: Usd | None = Field(
        None, description="USD, once, to buy the server. Without it, the server is rented."
    )
    delivery: Duration | None = Field(None, description="Time from order to delivery, such as 1d.")

    model_config = ConfigDict(json_schema_extra={"type": ["object", "string"]})

    @field_validator("memory", "storage")
    @classmethod
    def _require_size(cls, value: float | tuple[float, ...]) -> float | tuple[float, ...]:
        sizes = value if isinstance(value, tuple) else (value,)
        if not sizes or not all(sizes):
            raise ValueError("expected a size greater than zero")
        return value

    def to_offer(self) -> Offer:
        return Offer(**dict(self))


def _keep_file_name(value: Any, validate: Callable[[Any], Any]) -> Any:
    return value if value and isinstance(value, str) else validate(value)


if TYPE_CHECKING:
    Offers = str | tuple[str | OfferSpec, ...]
else:
    # A union would report each mistake once for every alternative.
    Offers = Annotated[
        tuple[Annotated[OfferSpec, WrapValidator(_keep_file_name)], ...], WrapValidator(_keep_file_name)
    ]
