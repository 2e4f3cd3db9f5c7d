# For each change: the target (`to`), the current `versions`, and an affected (`concerned`) and unaffected (`sound`) design.
# Both patch the upgrade-ready design in test_upgrades.py. Without `sound`, that design is used unpatched.
talos-ends-pods-when-memory-is-short:
  to: talos=1.12
  versions: {talos: v1.11.6, kubernetes: v1.34.2}
  concerned: {workloads: {solana: {role: solana, machines: [worker-1], memory: 48GiB}}}
  sound: {workloads: {tron: {role: tron, machines: [worker-1], memory: 16GiB}}}
nvidia-device-plugin-first-out:
  to: talos=1.13
  versions: {talos: v1.12.8, kubernetes: v1.35.4}
  concerned: {machines: {worker-1: {instance-type: g6.2xlarge}}}
  sound: {machines: {worker-1: {instance-type: g4ad.xlarge}, worker-2: {instance-type: m6i.xlarge}}}
kernel-arguments-are-dropped:
  to: talos=1.14
  concerned: {left-out: ["worker.yaml:31: machine.install.extraKernelArgs"]}
etcd-too-old-for-talos:
  to: talos=1.14
  concerned: {versions: {etcd: 3.5.32}}
  sound: {versions: {etcd: 3.6.14}}
etcd-metrics-moved:
  to: talos=1.14
  concerned: {firewalls: {scraping: {machines: [master-1], rules: [{protocol: tcp, ports: 2379-2380, sources: [10.50.0.0/24, scraping]}]}}}
  sound: {firewalls: {scraping: {machines: [master-1], rules: [{protocol: tcp, ports: 2379-2383, sources: [10.50.0.0/24]}]}}}
etcd-arguments-refused:
  to: talos=1.14
  concerned: {left-out: ["controlplane.yaml:80: cluster.etcd.extraArgs.cipher-suites"]}
  sound: {left-out: ["controlplane.yaml:80: cluster.etcd.extraArgs.quota-backend-bytes"]}
api-server-argument-refused:
  to: talos=1.14
  concerned: {left-out: ["controlplane.yaml:75: cluster.apiServer.extraArgs.tls-min-version"]}
  sound: {left-out: ["controlplane.yaml:75: cluster.apiServer.extraArgs.audit-log-maxage"]}
installer-not-on-ghcr:
  to: talos=1.14
  concerned: {orchestrator: null}
time-needs-tcp-4460:
  to: talos=1.14
  concerned: {networks: {time-servers: []}}
  sound: {networks: {time-servers: []}, left-out: ["worker.yaml:20: machine.time"]}
omni-does-not-offer-talos:
  to: talos=1.14
  concerned: {orchestrator: {hosted: self}, versions: {omni: v1.10.4}}
  sound: {orchestrator: {hosted: self}, versions: {omni: v1.12.0}}
omni-may-not-offer-talos:
  to: talos=1.14
  concerned: {versions: {omni: ""}}
  sound: {versions: {omni: ""}, orchestrator: {hosted: saas}}
