single-uplink:
  warning:
    workloads: &node {tron: {role: tron, machines: [worker-1]}}
    sites: {hall: {uplinks: [{name: isp-a}]}}
  sound:
    workloads: *node
    sites: {hall: {uplinks: [{name: isp-a}, {name: isp-b}]}}
peer-traffic-route:
  info: {workloads: *node}
