"""Calibration results and their JSON format: fitted values with intervals, methods and evidence."""

import json
from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass, field, replace
from typing import Any

from meshlab.base.distribution import Distribution, Estimate
from meshlab.base.errors import InputError
from meshlab.base.formats import check_document
from meshlab.base.parsing import parse_json
from meshlab.simulate.parameters.parameter import Parameter, format_distribution, parse_distribution

CALIBRATION_FORMAT = "meshlab-calibration-1"


@dataclass(frozen=True)
class FitEvidence:
    """The origin of a set of measurements.

    ``what`` names the metric or event, ``count`` is the number of measurements, and ``date`` is their ISO date.
    ``line`` is 0 if unknown.
    """

    file: str
    what: str
    count: int
    date: str
    line: int = 0

    def __str__(self) -> str:
        location = f"{self.file}:{self.line}" if self.line else self.file
        return f"{self.count} x {self.what} in {location} ({self.date})"


@dataclass(frozen=True)
class GoodnessOfFit:
    """How well a fitted distribution matches its histogram.

    ``distance`` is the largest CDF difference at the bucket edges. ``p_value`` comes from Pearson's chi-square
    test, with buckets pooled until each expects 5 counts; it is NaN if too few remain. ``aic`` holds the Akaike
    information criterion of each family tried, of which the lowest wins.
    """

    distance: float
    p_value: float
    aic: Mapping[str, float] = field(default_factory=dict, hash=False)


@dataclass(frozen=True)
class ParameterFit:
    """One calibrated parameter.

    ``value`` describes how the quantity varies. ``interval`` is the uncertainty of the statistic that
    ``bounded`` names, such as a median or rate. ``replaced`` is the parameter's previous row.
    """

    name: str
    value: Distribution
    unit: str
    bounded: str
    """The statistic that `interval` applies to: "median", "rate" or "value"."""
    interval: Estimate
    method: str
    evidence: tuple[FitEvidence, ...]
    replaced: Parameter | None = None
    goodness: GoodnessOfFit | None = None
    meaning: str = ""

    @property
    def count(self) -> int:
        """The number of measurements behind the fit."""
        return sum(part.count for part in self.evidence)

    @property
    def source(self) -> str:
        """The one-line source for the parameter table, tagged [M] for "measured"."""
        interval = self.interval
        summary = (
            f"{self.bounded} {interval.mid:.4g} "
            f"({interval.low:.4g} to {interval.high:.4g}, {interval.confidence:.0%})"
        )
        return f"[M] {summary}; {'; '.join(str(part) for part in self.evidence[:3])}" + (
            f"; and {len(self.evidence) - 3} more" if len(self.evidence) > 3 else ""
        )

    def to_parameter(self) -> Parameter:
        """Return a parameter row whose bounds are the 5th and 95th percentiles of the fitted distribution."""
        value = replace(self.value, source=self.source)
        return Parameter.from_distribution(self.name, value, self.unit, self.source, self.meaning)

    def to_dict(self) -> dict[str, Any]:
        """Return the fit as JSON values, without rounding."""
        interval = self.interval
        return {
            "name": self.name,
            "value": format_distribution(self.value),
            "unit": self.unit,
            "interval": {
                "of": self.bounded,
                "low": interval.low,
                "mid": interval.mid,
                "high": interval.high,
                "confidence": interval.confidence,
                "method": interval.method,
            },
            "method": self.method,
            "evidence": [
                {"file": e.file, "line": e.line, "what": e.what, "count": e.count, "date": e.date}
                for e in self.evidence
            ],
            "replaced": _parameter_to_dict(self.replaced),
            "goodness": None
            if self.goodness is None
            else {
                "distance": self.goodness.distance,
                # Only NaN differs from itself, and JSON cannot represent it.
                "p_value": None if self.goodness.p_value != self.goodness.p_value else self.goodness.p_value,
                "aic": dict(self.goodness.aic),
            },
            "meaning": self.meaning,
        }

    @classmethod
    def from_dict(cls, data: Mapping[str, Any]) -> ParameterFit:
        """Restore a fit from the output of `to_dict`."""
        interval = data["interval"]
        goodness = data.get("goodness")
        return cls(
            str(data["name"]),
            parse_distribution(data["value"]),
            str(data["unit"]),
            str(interval["of"]),
            Estimate(
                interval["low"], interval["mid"], interval["high"], interval["confidence"], interval["method"]
            ),
            str(data["method"]),
            tuple(
                FitEvidence(e["file"], e["what"], int(e["count"]), e["date"], int(e.get("line", 0)))
                for e in data["evidence"]
            ),
            _parameter_from_dict(data["name"], data.get("replaced")),
            None
            if goodness is None
            else GoodnessOfFit(
                goodness["distance"],
                float("nan") if goodness["p_value"] is None else goodness["p_value"],
                goodness.get("aic", {}),
            ),
            str(data.get("meaning", "")),
        )


@dataclass(frozen=True)
class UnfittedParameter:
    """A parameter that could not be fitted, with the reason. `place` is the location of the evidence."""

    name: str
    reason: str
    place: str = ""


@dataclass(frozen=True)
class Calibration:
    """The calibration of one cluster. ``not_learnt`` lists the parameters that could not be fitted."""

    cluster: str
    fits: tuple[ParameterFit, ...]
    not_learnt: tuple[UnfittedParameter, ...] = ()

    def rows(self) -> tuple[Parameter, ...]:
        """Return the fits as parameter rows."""
        return tuple(fit.to_parameter() for fit in self.fits)

    def __getitem__(self, name: str) -> ParameterFit:
        for fit in self.fits:
            if fit.name == name:
                return fit
        raise KeyError(name)

    def __contains__(self, name: object) -> bool:
        return any(fit.name == name for fit in self.fits)

    def to_dict(self) -> dict[str, Any]:
        """Return the document that ``meshlab calibrate`` writes."""
        return {
            "format": CALIBRATION_FORMAT,
            "cluster": self.cluster,
            "fits": [fit.to_dict() for fit in self.fits],
            "not_learnt": [asdict(parameter) for parameter in self.not_learnt],
        }

    def to_json(self) -> str:
        return json.dumps(self.to_dict(), indent=2, allow_nan=False)

    @classmethod
    def parse(cls, text: str, file: str = "<calibration>") -> Calibration:
        """Parse a calibration from JSON text.

        Raises
        ------
        InputError
            The text is not a valid calibration.
        """
        hint = "regenerate it with `meshlab calibrate SPEC --from … -o FILE`"
        data = parse_json(text, file, hint)
        check_document("calibration", data, file)
        if not isinstance(data, dict) or data.get("format") != CALIBRATION_FORMAT:
            raise InputError.single(
                file, f"not a calibration file: `format` must be {CALIBRATION_FORMAT!r}", hint, 1
            )
        try:
            fits = tuple(ParameterFit.from_dict(item) for item in data["fits"])
            unfitted_parameters = tuple(
                UnfittedParameter(n["name"], n["reason"], n["place"]) for n in data["not_learnt"]
            )
        except (KeyError, TypeError, ValueError) as error:
            raise InputError.single(file, f"the calibration file is damaged: {error!r}", hint) from None
        return cls(str(data.get("cluster", "")), fits, unfitted_parameters)


def select_best_fits(fits: Iterable[ParameterFit]) -> tuple[ParameterFit, ...]:
    """Keep the fit with the most measurements for each parameter, sorted by name."""
    best: dict[str, ParameterFit] = {}
    for fit in fits:
        if fit.name not in best or best[fit.name].count < fit.count:
            best[fit.name] = fit
    return tuple(best[name] for name in sorted(best))


def _parameter_to_dict(row: Parameter | None) -> dict[str, Any] | None:
    if row is None:
        return None
    return {
        "value": format_distribution(row.value),
        "unit": row.unit,
        "low": row.low,
        "high": row.high,
        "source": row.source,
    }


def _parameter_from_dict(name: str, data: Mapping[str, Any] | None) -> Parameter | None:
    if data is None:
        return None
    value = parse_distribution(data["value"], data["source"])
    return Parameter(name, value, data["unit"], data["low"], data["high"], data["source"])
