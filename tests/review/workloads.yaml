node-not-ready:
  warning: {machines: {master-1: {not-ready: true}}}
  sound: {machines: {master-1: {not-ready: false}}}
import-incomplete:
  warning: {machines: {master-1: {gaps: ["workloads: Pod objects were read only in kube-system"]}}}
  sound: {machines: {master-1: {gaps: ["coverage: only the pods that exist are counted"]}}}
pods-unschedulable:
  error: {applications: {web: {replicas: 3, anti-affinity: [node]}}}
  sound: {applications: {web: {replicas: 2, anti-affinity: [node]}}}
placement-violates-constraints:
  warning: {applications: {web: {replicas: 2, machines: [worker-1], host-ports: [443]}}}
  sound: {applications: {web: {replicas: 2, machines: [worker-1, worker-2], host-ports: [443]}}}
budget-blocks-drain:
  warning: {applications: {web: {replicas: 3, disruption-budget: {min-available: 67%}}}}
  sound: {applications: {web: {replicas: 3, disruption-budget: {min-available: 66%}}}}
budget-allows-outage:
  warning: {applications: {queue: {replicas: 3, min-ready: 2, disruption-budget: {max-unavailable: 34%}}}}
  sound: {applications: {queue: {replicas: 3, min-ready: 2, disruption-budget: {max-unavailable: 1}}}}
replicas-share-failure-domain:
  warning:
    hosts: [{name: pve}]
    machines: {worker-1: {host: pve}, worker-2: {host: pve}}
    applications: &pair {web: {replicas: 2, machines: [worker-1, worker-2]}}
  sound: {applications: *pair}
pods-pending-after-loss:
  warning: {applications: {web: {replicas: 4, memory: 16GiB}}}
  sound: {applications: {web: {replicas: 4, memory: 15GiB}}}
host-overcommitted:
  warning: {hosts: [{name: pve, memory: 96GiB}], machines: {worker-1: {host: pve}, worker-2: {host: pve}}}
  sound: {hosts: [{name: pve, memory: 96GiB}], machines: {worker-1: {host: pve}}}
quorum-on-one-host:
  warning: {hosts: [{name: pve}], machines: {master-1: {host: pve}, master-2: {host: pve}}}
  sound: {hosts: [{name: pve}], machines: {master-1: {host: pve}}}
tolerates-lost-node:
  warning: {applications: {web: {tolerations: ["*:NoSchedule"]}}}
  sound: {applications: {agent: {controller: daemonset, tolerations: ["*"]}}}
webhook-blocks-recovery:
  warning: {applications: {guard: {machines: [worker-1], namespace: policy, webhooks: [{}]}}}
  sound: {applications: {guard: {machines: [worker-1], namespace: policy, webhooks: [{except-namespaces: [policy]}]}}}
dependency-unreachable:
  error:
    sites: {barn: {network: 10.41.0.0/24}}
    machines: {worker-2: {site: barn, address: 10.41.0.12}}
    links: {to-barn: {between: [region, barn], latency: 4ms}, hall-to-barn: {between: [hall, barn], latency: 4ms}}
    applications: {db: {machines: [worker-1]}, web: {machines: [worker-2], needs: [db]}}
  sound:
    applications: {db: {machines: [worker-1]}, web: {machines: [worker-2], needs: [db]}}
