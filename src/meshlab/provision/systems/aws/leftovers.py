"""The check that a destroy has left nothing on AWS."""

from dataclasses import dataclass

from meshlab.live.aws import keys
from meshlab.live.aws.sweep import find_existing_ids, find_leftovers
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.systems.aws.addresses import find_cluster_zones
from meshlab.provision.systems.aws.calls import (
    CLUSTER_TAG,
    AwsWaitOperation,
    translate_aws_errors,
)
from meshlab.provision.systems.aws.instances import get_created_ids
from meshlab.provision.systems.context import OperationContext


@dataclass(kw_only=True)
class CheckNoLeftovers(AwsWaitOperation):
    """Verify a destroy with several independent queries.

    Resources are found by the cluster tag and, in case tags were removed, by the ids in the whole journal. The
    journal also gives the VPCs to search for network interfaces. Resources created by the cloud provider, the
    EBS CSI driver or the load balancer controller have their own tags. They are reported but never deleted,
    because they may hold data.

    Attributes
    ----------
    kept_key_alias
        The alias of a KMS key that the destroy retains.
    remains
        What an AWS-only destroy leaves outside AWS.
    """

    name = "aws.nothing-left"
    timeout_name = "deletion"
    read_actions = (
        "tag:GetResources",
        "ec2:DescribeVpcs",
        "ec2:DescribeSubnets",
        "ec2:DescribeInternetGateways",
        "ec2:DescribeRouteTables",
        "ec2:DescribeSecurityGroups",
        "ec2:DescribeLaunchTemplates",
        "ec2:DescribeInstances",
        "ec2:DescribeNetworkInterfaces",
        "ec2:DescribeVolumes",
        "ec2:DescribeAddresses",
        "kms:DescribeKey",
        "kms:ListAliases",
        "route53:ListHostedZones",
        "iam:GetRole",
        "iam:GetInstanceProfile",
    )

    kept_key_alias: str = setting(key="kept", default="")
    remains: tuple[str, ...] = ()

    def check(self, context: OperationContext) -> Probe:
        aws = context.connections.aws
        name = context.cluster
        rows = context.journal.records() if context.journal else []
        created_ids = get_created_ids(context)
        with translate_aws_errors(self.step.title):
            sweep = find_leftovers(
                aws,
                (CLUSTER_TAG, context.cluster),
                vpcs=sorted(resource_id for resource_id in created_ids if resource_id.startswith("vpc-")),
                roles=sorted(
                    {str(row.data["id"]) for row in rows if row.step == "aws/vault-role" and "id" in row.data}
                ),
            )
            retained_key = keys.find_key(aws, self.kept_key_alias) if self.kept_key_alias else None
            zones = [f"hosted zone {zone.name}" for zone in find_cluster_zones(context)]
            remaining = [arn for arn in sweep.resources if retained_key is None or arn != retained_key.arn]
            if remaining := [*remaining, *sweep.interfaces, *sweep.roles, *zones]:
                return Absent(f"not deleted yet: {', '.join(remaining)}")
            untagged = find_existing_ids(aws, created_ids)
            kubernetes_tags = ((f"kubernetes.io/cluster/{name}", "owned"), ("elbv2.k8s.aws/cluster", name))
            kubernetes_arns = sorted(
                {arn for tag in kubernetes_tags for arn in find_leftovers(aws, tag).resources}
            )
        if kubernetes_arns:
            text = (
                f"AWS resources created by Kubernetes remain: {', '.join(kubernetes_arns)}. They are still billed and"
                " may hold data; delete them manually, or remove their cluster tag to keep them"
            )
            return self.fail_if_persistent(context, StepFailed(text, "needs-you"))
        if untagged:
            untagged_ids = ", ".join(untagged)
            text = f"{untagged_ids}: created for this cluster but no longer tagged {CLUSTER_TAG}; delete manually"
            return self.fail_if_persistent(context, StepFailed(text, "needs-you"))
        message = "no AWS resource with the cluster's tag or in its journal remains"
        if retained_key:
            message += f", except KMS key {retained_key.arn}"
        details = {"remains": list(self.remains)} if self.remains else {}
        return Found(Result(passed=True, message=message, details=details))
