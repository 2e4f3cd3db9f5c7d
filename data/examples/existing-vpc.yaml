# A control plane in a VPC that exists already. meshlab reads the VPC and its subnets, and never changes or deletes
# them. Replace the ids and ranges with yours; the emulator creates a network that matches them.
meshlab: v1
name: shared-vpc

versions: {talos: v1.14.9, kubernetes: v1.37.4}

networks:
  operators: [10.50.0.0/24]
  endpoint: https://kubernetes.shared-vpc.internal:6443

sites:
  - name: us-east-1
    place: aws-region
    region: us-east-1
    network: 10.30.0.0/16
    vpc-id: vpc-0a1b2c3d4e5f60718
    zones:
      - {name: us-east-1a, subnet: 10.30.1.0/24, subnet-id: subnet-0a1b2c3d4e5f6000a}
      - {name: us-east-1b, subnet: 10.30.2.0/24, subnet-id: subnet-0a1b2c3d4e5f6000b}
      - {name: us-east-1c, subnet: 10.30.3.0/24, subnet-id: subnet-0a1b2c3d4e5f6000c}

# These subnets are private, behind a NAT gateway. In public subnets, set `public-address` and `elastic-ip`.
machines:
  - &cp
    name: cp-1
    role: control-plane
    zone: us-east-1a
    address: 10.30.1.11
    instance-type: m6i.xlarge
    cores: 4
    memory: 16GiB
    disks: [{name: xvda, size: 100GiB, medium: gp3, system: true}]
  - {<<: *cp, name: cp-2, zone: us-east-1b, address: 10.30.2.11}
  - {<<: *cp, name: cp-3, zone: us-east-1c, address: 10.30.3.11}

links:
  - {between: [us-east-1a, us-east-1b], latency: 0.4ms}
  - {between: [us-east-1a, us-east-1c], latency: 0.4ms}
  - {between: [us-east-1b, us-east-1c], latency: 0.4ms}

control-plane: {allow-scheduling: true}

raft-groups:
  - {name: etcd, engine: etcd, voters: [cp-1, cp-2, cp-3]}

firewalls:
  - name: nodes
    machines: [cp-1, cp-2, cp-3]
    rules:
      - {protocol: tcp, ports: 50000-50001, sources: [nodes, 10.50.0.0/24], reason: Talos API and trustd}
      - {protocol: tcp, ports: 6443, sources: [nodes, 10.50.0.0/24], reason: Kubernetes API}
      - {protocol: tcp, ports: 2379-2383, sources: [nodes], reason: etcd and its metrics}
      - {protocol: tcp, ports: 10250, sources: [nodes], reason: kubelet}
      - {protocol: udp, ports: 4789, sources: [nodes], reason: pod overlay (VXLAN)}
      - {protocol: udp, ports: 51820, sources: [nodes], reason: KubeSpan}
