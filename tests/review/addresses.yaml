pods-network-too-small:
  error: {networks: {pods: 10.244.0.0/22}}
  sound: {networks: {pods: 10.244.0.0/21}}
ranges-overlap:
  warning: {networks: {operators: [10.96.7.0/24]}}
  sound: {networks: {operators: [10.40.0.0/24]}} # operators on the node network
range-taken-elsewhere:
  warning: {networks: {operators: [172.17.4.0/24]}}
  sound: {networks: {operators: [172.29.4.0/24]}}
etcd-address-open:
  warning: {machines: {master-1: {other-addresses: [10.61.0.11]}}}
  sound:
    machines: {master-1: {other-addresses: [10.61.0.11]}}
    control-plane: {advertised-subnets: [10.20.0.0/16]}
