chain-volume-name:
  error:
    workloads:
      solana: &solana {role: solana, machines: [worker-1], storage: 1TB, extra-volumes: [{name: data, size: 1TB}]}
  sound: {workloads: {solana: {<<: *solana, extra-volumes: [{name: accounts, size: 1TB}]}}}
chain-machine-repeated:
  error: {workloads: {tron: {role: tron, replicas: 2, machines: [worker-1, worker-1], storage: 1TB}}}
  sound: {workloads: {tron: &tron {role: tron, replicas: 2, machines: [worker-1, worker-2], storage: 1TB}}}
chain-load-margin:
  warning: {workloads: {tron: {<<: *tron, requests-per-second: 900, max-requests-per-second: 1000}}}
  sound: {workloads: {tron: {<<: *tron, requests-per-second: 800, max-requests-per-second: 1000}}}
chain-proxy-limit:
  warning: {workloads: {tron: &proxied {<<: *tron, requests-per-second: 800, service-time: 10ms, proxy: {max-in-flight: 4}}}}
  sound: {workloads: {tron: {<<: *proxied, proxy: {max-in-flight: 20}}}}
chain-data-on-one-disk:
  info: {workloads: {solana: {role: solana, machines: [worker-1], storage: 2TB}}}
  sound:
    workloads: {solana: {<<: *solana, extra-volumes: [{name: accounts, size: 1TiB}]}}
    machines: {worker-1: {disks: {nvme1n1: {size: 2TB, endurance: 7PB}}}}
chain-pods-unprotected:
  warning: {workloads: {tron: {<<: *tron, object: StatefulSet/tron}}}
  sound: {workloads: {tron: *tron}}
chain-first-sync:
  info: {workloads: {tron: *tron}}
  sound:
    workloads:
      tron:
        <<: *tron
        initial-data: {url: "https://files.example/tron.tgz", checksum: "md5:0123456789abcdef0123456789abcdef"}
chain-not-deployable:
  error: {workloads: {tron: {<<: *tron, chain-network: shasta}}}
  sound: {workloads: {tron: {<<: *tron, chain-network: nile}}}
chain-archive-mode:
  warning:
    workloads:
      tron: &lite-archive
        <<: *tron
        initial-data: {url: "https://files.example/LiteFullNode.tgz", checksum: "md5:0123456789abcdef0123456789abcdef"}
  sound: {workloads: {tron: {<<: *lite-archive, mode: lite}}}
chain-client-memory:
  warning:
    workloads:
      ethereum: &ethereum
        {role: ethereum, machines: [worker-1], storage: 3TB, memory: 48GiB, consensus-memory-share: 25%}
  sound: {workloads: {ethereum: {<<: *ethereum, consensus-memory-share: 50%}}}
chain-cache-cut:
  warning:
    workloads:
      ethereum: &large-cache {role: ethereum, machines: [worker-1], storage: 3TB, memory: 48GiB, args: {--cache: 16384}}
  sound: {workloads: {ethereum: {<<: *large-cache, args: {--cache: 8192}}}}
