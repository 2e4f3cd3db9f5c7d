"""Register the AWS operations, plan steps and verification checks."""

from typing import Any

from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.systems.aws import (
    addresses,
    existing_network,
    instances,
    launch_template,
    leftovers,
    network,
    preflight,
    scaling,
    security_group,
    verification,
)
from meshlab.provision.systems.aws.access import auto_unseal, keys
from meshlab.provision.systems.aws.steps import add_aws_removal_steps, add_aws_steps, add_leftover_check
from meshlab.provision.systems.interface import System


def _list_ec2_machines(builder: PlanBuilder) -> Any:
    return [machine.name for machine in builder.cloud_machines]


SYSTEM = System(
    "aws",
    operations=(
        preflight.AwsPreflight,
        network.VpcOperation,
        network.VpcDns,
        network.SubnetOperation,
        network.InternetGatewayOperation,
        network.RouteTableOperation,
        security_group.SecurityGroupOperation,
        existing_network.ExistingVpc,
        existing_network.ExistingSubnet,
        keys.DiskKey,
        keys.SealKey,
        auto_unseal.SealAccess,
        auto_unseal.SealRole,
        launch_template.LaunchTemplate,
        instances.Ec2Instance,
        instances.InstanceType,
        instances.InstancesRunning,
        leftovers.CheckNoLeftovers,
        addresses.ElasticAddress,
        addresses.EndpointZone,
        addresses.RemoveFromEndpoint,
        scaling.AutoScalingGroup,
    ),
    bring_up=add_aws_steps,
    removal=add_aws_removal_steps,
    after_removal=add_leftover_check,
    checks=verification.CHECKS,
    build_expectations=_list_ec2_machines,
)
