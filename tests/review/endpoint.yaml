endpoint-is-one-machine:
  warning: {networks: {endpoint: "https://10.20.1.11:6443"}}
  sound:
    networks: {endpoint: "https://10.20.1.5:6443"}
    load-balancers: {api: {technology: aws-nlb, address: 10.20.1.5, targets: [master-1, master-2, master-3], keeps-client-address: false}}
endpoint-of-nobody:
  warning: {networks: {endpoint: "https://192.168.7.5:6443"}}
vip-across-networks:
  error: {load-balancers: {api: {technology: vip, address: 10.20.1.5, targets: [master-1, master-2, master-3]}}}
  sound: {load-balancers: {ingress: {technology: vip, address: 10.40.0.5, targets: [worker-1, worker-2]}}}
load-balancer-hairpin:
  warning: {load-balancers: {api: {technology: aws-nlb, targets: [master-1, master-2, master-3], keeps-client-address: true}}}
  sound: {load-balancers: {api: {technology: aws-nlb, targets: [master-1, master-2, master-3], keeps-client-address: false}}}
vip-is-taken:
  error: {load-balancers: {ingress: {technology: vip, address: 10.40.0.12, targets: [worker-1, worker-2]}}}
  sound: {load-balancers: {ingress: {technology: vip, address: 10.40.0.5, targets: [worker-1, worker-2]}}}
