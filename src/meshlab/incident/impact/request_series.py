"""Choose the series that show what the users of each service saw: the stated ones, or else the usual ones."""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import lru_cache

from meshlab.base.messages.suggestions import suggest_names
from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.chains.nodes import identify_chain
from meshlab.incident.detect.formatting import summarize_names
from meshlab.incident.impact.amounts import UnclearSeries
from meshlab.incident.impact.requests import STRAY_SAMPLES, MeasuredRequests, measure_counts, measure_shares
from meshlab.incident.impact.samples import SampledSeries, read_sampled_series
from meshlab.incident.impact.selectors import SeriesKind, StatedSeries, parse_selector
from meshlab.incident.impact.spans import Period, Source
from meshlab.incident.record import Incident, get_service_names, has_spec
from meshlab.incident.summary.records import Summary
from meshlab.model import InputError, Problem
from meshlab.model.profiles import CHAINS
from meshlab.model.tables.metrics import identify_metric, load_metrics

PROBE_METRIC = "probe_success"
_SERVICE_LABELS = (
    *("workload", "proxy", "frontend", "backend", "exported_service", "upstream", "ingress", "server_zone"),
    *("chain", "service", "host", "vhost", "target", "instance", "job", "app", "name", "pod"),
)
"""The labels that can name a service, the most specific first."""
_FAILED_STATUS_PATTERN = re.compile(r"5..|429|499|other")
"""A caller that gave up is a 499 to nginx, and can be ``other`` to HAProxy. Other 4xx are the caller's own errors."""
_REPLICA_PATTERN = re.compile(r"(?:-\d{1,2}-0|vault-\d)(?![\w-])")


@dataclass(frozen=True)
class RequestEvidence:
    """The measurements of each service, the most direct first, and the usual series that name no service.

    `server_errors` counts only the responses with a 5xx status as failed. `questions` asks what the series of a
    service mean, if they could not be used without a guess.
    """

    candidates: Mapping[str, Sequence[MeasuredRequests]]
    unassigned: Sequence[str] = ()
    server_errors: Mapping[str, MeasuredRequests] = field(default_factory=dict)
    questions: Sequence[Problem] = ()

    def choose(self, service: str, period: Period) -> MeasuredRequests | None:
        """Return a service's most direct measurement in a period, with the failures that only its probes show.

        Of several counters, the first decides unless another shows twice its failures.
        """
        clipped = list(filter(None, (one.clip(period) for one in self.candidates.get(service, ()))))
        if not clipped:
            return None
        direct = [one for one in clipped if one.source is clipped[0].source]
        worst_s = max((one.failed_s or 0.0) - STRAY_SAMPLES * one.resolution_s for one in direct)
        chosen = next(one for one in direct if one.failed_s is None or 2 * one.failed_s >= worst_s)
        chosen = chosen.add_probed_failures()
        proxied = self.server_errors[service].clip(period) if service in self.server_errors else None
        if chosen.failed_s and proxied and proxied.failed_s is not None:
            return replace(chosen, has_server_errors=2 * proxied.failed_s >= chosen.failed_s)
        return chosen

    def iter_notes(self, period: Period | None) -> Iterator[str]:
        """Yield why some series were not used."""
        for question in self.questions:
            yield f"The failed requests are unknown. {question.message}; {question.hint}."
        if self.unassigned:
            names = summarize_names(self.unassigned)
            yield f"Not used, because no label names a service: {names}. List them under `requests` in the statement."
        for service, candidates in self.candidates.items():
            if period and candidates and not self.choose(service, period):
                yield f"The request series of {service} have no samples in the period. Check their file's time zone."


def find_requests(incident: Incident, summary: Summary | None) -> RequestEvidence:
    """Return what the series in the evidence show about the requests of each service.

    Raises
    ------
    InputError
        The statement names a service or a series that does not exist, or a ratio that is not from 0 to 1.
    """
    statement = summary.selected.statement if summary else None
    requests, lines = (statement.requests, statement.request_lines) if statement else ({}, {})
    all_series = read_sampled_series(incident.rows, bool if requests else _find_metric)
    names = _name_services(incident)
    usual = [series for series in all_series if _find_metric(series.name)]
    by_service = group_by(usual, lambda series: _identify_service(series, names))
    unassigned = dict.fromkeys(series.name for series in by_service.pop("", ()))
    with_errors = {_find_metric(series.name) for series in usual if _is_failure(series)}
    stated = {name: StatedSeries.from_dict(entry) for name, entry in requests.items()}
    stated |= {
        name: StatedSeries() for name in by_service if name not in {names.get(key, key) for key in stated}
    }
    candidates: dict[str, list[MeasuredRequests]] = {}
    server_errors, questions = {}, []
    for name, entry in stated.items():
        try:
            service = _check_service(name, names) if has_spec(incident) else name
            group = by_service.get(service, ())
            if not entry.has_selectors:
                # Probes need no kind, so they remain if the counters are unclear.
                candidates[service] = _measure_probes(group)
                candidates[service][:0] = _iter_counted(group, with_errors, entry.kind)
            elif summary and summary.files:
                candidates[service] = [_measure_stated(entry, all_series)]
        except InputError as error:
            file, line = lines.get(name, ("statement", 0))
            problem = error.problems[0]
            located = Problem(file, line, 0, f"requests.{name}: {problem.message}", problem.hint)
            if not isinstance(error, UnclearSeries):
                raise InputError([located]) from None
            questions.append(located)
            continue
        probes = next(iter(_measure_probes(group)), None)
        candidates[service] = [
            one.add_lost_traffic(probes).fill_gaps(probes) if one.source is Source.REQUESTS else one
            for one in candidates.get(service, ())
        ]
        if errors := _measure_server_errors(group, entry.kind):
            server_errors[service] = errors
    is_explained = questions or any(candidates.values())
    return RequestEvidence(candidates, () if is_explained else list(unassigned), server_errors, questions)


def _measure_server_errors(
    group: Sequence[SampledSeries], kind: SeriesKind | None
) -> MeasuredRequests | None:
    """Return the responses with a 5xx status; None unless both successes and failures were exported."""
    responses = [series for series in group if _get_status(series) not in ("", "total")]
    failed = [series for series in responses if _get_status(series).startswith("5")]
    if set(map(_is_failure, responses)) == {True, False}:
        with suppress(UnclearSeries):
            return measure_counts(failed, responses, kind)
    return None


def _name_services(incident: Incident) -> dict[str, str]:
    """Return the name of each service in results, by each name that it has."""
    if not has_spec(incident):
        return {name: name for name in (*CHAINS, "vault")}
    topology = incident.topology
    names = {name: name for name in topology.service_names} | get_service_names(topology)
    for service in topology.platform.chain_services:
        names |= dict.fromkeys((*service.names, *service.workload_names), service.main.name)
    for role, services in group_by(topology.platform.chain_services, lambda service: service.role).items():
        if len(services) == 1:
            names.setdefault(role, services[0].main.name)
    return names


def _check_service(name: str, names: Mapping[str, str]) -> str:
    if name not in names:
        hint = f"use {', '.join(suggest_names(name, names)[:1] or dict.fromkeys(names.values()))}"
        raise InputError.single("requests", "the cluster has no such service", hint)
    return names[name]


@lru_cache(10_000)
def _find_metric(name: str) -> str:
    """Return the usual metric that a series is, or is the sum or the rate of. Empty for any other series."""
    words = re.findall(r"\w+", name)
    known = [word for word in words if word == PROBE_METRIC or identify_metric(word).system == "proxy"]
    is_derived = re.search(r"[/*]|increase|ratio|percent|error", name)
    return known[0] if len(known) == 1 and not is_derived else ""


def _identify_service(series: SampledSeries, names: Mapping[str, str]) -> str:
    """Return the service that a label names. A probe of one replica says nothing about its Service."""
    probed = " ".join(series.labels.get(label, "") for label in ("instance", "target", "pod"))
    if _find_metric(series.name) == PROBE_METRIC and _REPLICA_PATTERN.search(probed):
        return ""
    for value in filter(None, map(series.labels.get, _SERVICE_LABELS)):
        words = re.findall(r"[a-z0-9]+", value.lower())
        # A network or a mode is part of the name: ethereum-sepolia is not ethereum.
        role = identify_chain(value)
        deployment = CHAINS[role].deployment if role else None
        others = (
            {*deployment.networks, *deployment.modes} - {"mainnet", deployment.mode} if deployment else ()
        )
        qualifiers = {word for word in words if word in others}
        for name in sorted(names, key=len, reverse=True):
            if qualifiers <= set(name.split("-")) <= {*words, role}:
                return names[name]
    return ""


def _get_status(series: SampledSeries) -> str:
    return next(filter(None, map(series.labels.get, ("code", "status", "status_code"))), "")


def _is_failure(series: SampledSeries) -> bool:
    return bool(_FAILED_STATUS_PATTERN.fullmatch(_get_status(series)))


def _iter_counted(
    group: Sequence[SampledSeries], with_errors: set[str], kind: SeriesKind | None
) -> Iterator[MeasuredRequests]:
    """Yield what each usual metric shows about one service. They count the same requests, so none are added up.

    A metric is used only if it is in `with_errors`, because an export of the successes alone would prove nothing.
    """
    by_metric = group_by(group, lambda series: _find_metric(series.name))
    proxy_metrics = [metric for metric in load_metrics() if metric.system == "proxy"]
    totals = [
        one for metric in proxy_metrics if metric.quantity == "requests" for one in by_metric[metric.name]
    ]
    for name in (metric.name for metric in proxy_metrics if metric.name in with_errors):
        responses = [series for series in by_metric[name] if _get_status(series) not in ("", "total")]
        failed = list(filter(_is_failure, responses))
        sums = [series for series in by_metric[name] if series not in responses]
        if responses:
            yield measure_counts(failed, responses if len(failed) < len(responses) else sums or totals, kind)


def _measure_probes(group: Sequence[SampledSeries]) -> list[MeasuredRequests]:
    probes = [series for series in group if _find_metric(series.name) == PROBE_METRIC]
    return [measure_shares(probes, (), is_success=True)] if probes else []


def _measure_stated(stated: StatedSeries, all_series: Sequence[SampledSeries]) -> MeasuredRequests:
    def select(selectors: Sequence[str]) -> list[SampledSeries]:
        return list(dict.fromkeys(series for text in selectors for series in _select(text, all_series)))

    total = select(stated.total)
    if stated.failed:
        return measure_counts(select(stated.failed), total, stated.kind)
    ratios = select(stated.success or stated.error_ratio)
    for series in ratios:
        if not 0 <= series.values.min() <= series.values.max() <= 1:
            message = f"{series.name[:60]} is not from 0 to 1; its maximum is {series.values.max():g}"
            raise InputError.single("requests", message, "export a ratio, or name total and failed")
    return measure_shares(ratios, total, stated.kind, is_success=bool(stated.success))


def _select(text: str, all_series: Sequence[SampledSeries]) -> list[SampledSeries]:
    selector = parse_selector(text)
    if found := [series for series in all_series if selector.matches(series.name, series.labels)]:
        return found
    names = list(dict.fromkeys(series.name for series in all_series))
    if similar := next((one for one in all_series if one.name.lower() == selector.name.lower()), None):
        labels = ", ".join(f'{label}="{value}"' for label, value in similar.labels.items())
        hint = f"one with that name has the labels {{{labels[:200]}}}"
    elif names:
        hint = f"the evidence has {summarize_names(suggest_names(selector.name, names) or names)}"
    else:
        hint = "add its export to the evidence, and read the files again"
    raise InputError.single("requests", f"no series matches {text[:100]}", hint)
