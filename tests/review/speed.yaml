disk-too-slow:
  warning:
    workloads: &node {tron: {role: tron, machines: [worker-1]}}
    machines: {worker-1: {disks: {nvme0n1: {medium: hdd}}}}
  sound: {workloads: *node}
network-too-slow:
  warning:
    workloads: *node
    machines: {worker-1: {network-rate: 1Mbps}}
  sound:
    workloads: *node
    machines: {worker-1: {network-rate: 100Mbps}}
uplink-too-slow:
  warning:
    workloads: *node
    sites: {hall: {uplinks: [{name: isp-a, bandwidth: 1Gbps}, {name: isp-b, bandwidth: 1Mbps}]}}
  sound:
    workloads: *node
    sites: {hall: {uplinks: [{name: isp-a, bandwidth: 1Gbps}, {name: isp-b, bandwidth: 100Mbps}]}}
requirements-unreadable:
  warning: {requirements: missing.csv}
