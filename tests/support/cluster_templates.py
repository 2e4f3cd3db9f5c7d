"""Sample Cluster API and topf templates for importer tests."""

from __future__ import annotations

CLUSTER = """apiVersion: cluster.x-k8s.io/v1beta1
kind: Cluster
metadata: {name: "${NAME}"}
spec: {clusterNetwork: {pods: {cidrBlocks: ["${PODS:=10.60.0.0/16}"]}}}
---
apiVersion: infrastructure.cluster.x-k8s.io/v1beta2
kind: AWSCluster
metadata: {name: "${NAME}"}
spec: {region: eu-north-1, network: {subnets: [{availabilityZone: eu-north-1a}, {availabilityZone: eu-north-1b}]}}
---
apiVersion: controlplane.cluster.x-k8s.io/v1alpha3
kind: TalosControlPlane
metadata: {name: first}
spec:
  version: v1.35.2
  replicas: ${MASTERS}
  infrastructureTemplate: {kind: AWSMachineTemplate, name: large}
  controlPlaneConfig:
    controlplane:
      talosVersion: v1.12
      strategicPatches:
        - |
          machine: {network: {kubespan: {enabled: true}}}
---
apiVersion: infrastructure.cluster.x-k8s.io/v1beta2
kind: AWSMachineTemplate
metadata: {name: large}
spec: {template: {spec: {instanceType: c7g.large, rootVolume: {size: 80, type: gp3}}}}
---
apiVersion: cluster.x-k8s.io/v1beta1
kind: MachineDeployment
metadata: {name: pool}
spec: {replicas: "${WORKERS}", template: {spec: {infrastructureRef: {kind: AWSMachineTemplate, name: large}}}}
"""
TOPF = """clusterName: reef
clusterEndpoint: https://10.7.0.5:6443
talosVersion: 1.12.4
kubernetesVersion: 1.35.2
data: {pods: 10.70.0.0/16}
nodes:
  - {host: coral, ip: 10.7.0.11, role: control-plane}
  - {host: kelp, ip: 10.7.0.12, role: worker, data: {rack: west}}
"""
