"""The AWS emulator's Service Quotas API, which reports the EC2 and VPC limits in `AwsSettings`."""

from collections.abc import Mapping
from typing import Any

from meshlab.emulate.aws.log import ACCOUNT
from meshlab.emulate.aws.settings import STANDARD_VCPU_QUOTA, AwsSettings
from meshlab.emulate.aws.wire import AwsFault

_SERVICES = {
    "ec2": "Amazon Elastic Compute Cloud (Amazon EC2)",
    "vpc": "Amazon Virtual Private Cloud (Amazon VPC)",
}


def _list_quotas(service: str, settings: AwsSettings) -> list[dict[str, Any]]:
    name = "Running On-Demand Standard (A, C, D, H, I, M, R, T, Z) instances"
    rows = [
        ("ec2", STANDARD_VCPU_QUOTA, name, float(settings.standard_vcpus)),
        ("ec2", "L-0263D0A3", "EC2-VPC Elastic IPs", float(settings.addresses)),
        ("vpc", "L-F678F1CE", "VPCs per Region", float(settings.vpcs)),
        ("vpc", "L-A4707A72", "Internet gateways per Region", float(settings.gateways)),
        (
            "vpc",
            "L-0EA8095F",
            "Inbound or outbound rules per security group",
            float(settings.rules_per_group),
        ),
    ]
    return [
        {
            "ServiceCode": service,
            "ServiceName": _SERVICES[service],
            "QuotaCode": code,
            "QuotaArn": f"arn:aws:servicequotas:{settings.region}:{ACCOUNT}:{service}/{code}",
            "QuotaName": title,
            "Value": value,
            "Unit": "None",
            "Adjustable": True,
            "GlobalQuota": False,
        }
        for quota_service, code, title, value in rows
        if quota_service == service
    ]


def get_service_quota(params: Mapping[str, Any], settings: AwsSettings) -> dict[str, Any] | None:
    """Implement GetServiceQuota, or return None to defer to moto. Source: Service Quotas API reference."""
    if params.get("ServiceCode") not in _SERVICES:
        return None
    for row in _list_quotas(params["ServiceCode"], settings):
        if row["QuotaCode"] == params.get("QuotaCode"):
            return {"Quota": row}
    raise AwsFault(
        "NoSuchResourceException", "The request failed because the specified quota does not exist."
    )


def list_service_quotas(params: Mapping[str, Any], settings: AwsSettings) -> dict[str, Any] | None:
    """Implement ListServiceQuotas, or return None to defer to moto."""
    service = params.get("ServiceCode", "")
    return {"Quotas": _list_quotas(service, settings)} if service in _SERVICES else None
