# Published incidents, keyed by the name of their scenario file. All numbers come from the sources.
#
# Each `held` entry compares one effect. `part` is the matching component of the reference cluster. `counts` is `away` (time
# unavailable) or `not well` (also time degraded). `lasted` is [minimum, maximum], `not said` (not reported) or `for good`
# (unresolved). `known` gives its precision, and `because` explains a difference from the model.

aws-zone-without-power-2012:
  who: Amazon Web Services, one zone of us-east-1
  date: 2012-06-14
  happened: A cable fault, an overheated generator and a breaker that was set too low left a part of one zone without power.
  source: http://blog.iphoting.com/blog/2012/06/18/amazon-aws-ec2-outage-us-east-1/
  held:
    - what: the zone's machines are down
      part: master-1
      counts: away
      lasted: [82m, 113m]
      known: to the minute; most instances were back at the end, not all
    - what: multi-zone customers "avoided meaningful disruption"
      part: etcd
      counts: away
      lasted: not said

aws-zone-without-power-2021:
  who: Amazon Web Services, one zone of us-east-1
  date: 2021-12-22
  happened: A zone lost its power; some machines and volumes never came back.
  source: https://www.theregister.com/2021/12/22/aws_outage/
  held:
    - what: the zone's machines are down
      part: master-1
      counts: away
      lasted: [64m, not said]
      known: to the minute, from when it was noticed; the network took longer

aws-refuses-launches-2025:
  who: Amazon Web Services, us-east-1
  date: 2025-10-20
  happened: An empty DNS record took down DynamoDB and EC2 launches. Running instances were unaffected.
  source: https://aws.amazon.com/message/101925
  held:
    - what: a failed control-plane node cannot be replaced
      part: etcd
      counts: not well
      lasted: [491m, 685m]
      known: to the minute; launches failed for 8 h 11 min, and some new instances had no network until 3 h 14 min later

cloudflare-half-dead-switch-2020:
  who: Cloudflare, the control plane
  date: 2020-11-02
  happened: >-
    A partly failed switch cut one etcd member off from the leader, while the third member reached both.
    Repeated elections left etcd read-only.
  source: https://blog.cloudflare.com/a-byzantine-failure-in-the-real-world/
  held:
    - what: etcd rejects writes
      part: etcd
      counts: away
      lasted: [5m, 7m]
      known: to the minute; the switch recovered "six minutes later"
      because: >-
        it uses PreVote, the default since etcd 3.5.0 (June 2021): members reject candidates while their leader is active

cloudflare-site-without-power-2023:
  who: Cloudflare, the control plane and analytics
  date: 2023-11-02
  happened: A data centre lost power, and services that were meant to be redundant failed with it.
  source: https://blog.cloudflare.com/post-mortem-on-cloudflare-control-plane-and-analytics-outage/
  held:
    - what: the control plane is unavailable
      part: kubernetes-api
      counts: away
      lasted: [374m, 2442m]
      known: to the minute; most services were back after 6 h 14 min, at another site, and all after 40 h 42 min

fly-host-without-mesh-2024:
  who: Fly.io, one host
  date: 2024-06-04
  happened: A script took a host out of the WireGuard mesh, and it came back to it with another address.
  source: https://fly.io/infra-log/2024-06-08
  held:
    - what: the host has no private network
      part: mesh
      counts: not well
      lasted: [15m, 25m]
      known: as "about 20 minutes"

fly-vault-leader-stopped-2026:
  who: Fly.io, certificate store
  date: 2026-04-17
  happened: >-
    Vault's leader was stopped before transferring leadership. A cold start would have taken hours to load the data,
    so operators rebuilt the cluster.
  source: https://fly.io/infra-log/vault-tls-outage/
  held:
    - what: Vault is unavailable
      part: vault
      counts: away
      lasted: not said
      because: its remaining members elect a leader; data size and load time are not modeled

github-partition-2018:
  who: GitHub, databases on both coasts
  date: 2018-10-21
  happened: >-
    Two sites were partitioned for 43 seconds. Databases failed over to the other coast, and writes from both
    sides had to be reconciled.
  source: https://github.blog/2018-10-30-oct21-post-incident-analysis
  held:
    - what: the leader's site is isolated until failover
      part: etcd
      counts: away
      lasted: [0s, 60s]
      known: to the minute in which it began
    - what: the service is degraded
      part: kubernetes-api
      counts: not well
      lasted: [1451m, 1451m]
      known: to the minute
      because: >-
        etcd and Vault reject writes without quorum; databases that can diverge are not modeled

openai-api-overload-2024:
  who: OpenAI, most of its large clusters
  date: 2024-12-11
  happened: >-
    A new telemetry service had every node make costly calls to the Kubernetes API at once. It was overwhelmed, and programs that
    found each other by the cluster's DNS failed with them.
  source: https://securityonline.info/openai-services-hit-by-major-outage-due-to-telemetry-service-deployment
  held:
    - what: the Kubernetes API is unavailable
      part: kubernetes-api
      counts: away
      lasted: [not said, 263m]
      known: to the minute; all services were back then
    - what: workloads are unavailable
      part: solana
      counts: away
      lasted: [140m, 262m]
      known: to the minute, from "substantial" to full recovery
      because: running pods survive an API outage, and cluster DNS does not depend on the API in the model

reddit-routes-lost-2023:
  who: Reddit, one cluster
  date: 2023-03-14
  happened: >-
    Kubernetes 1.24 removed a label that selected Calico route reflectors, which broke pod traffic between nodes.
  source: https://www.reddit.com/r/RedditEng/comments/11xx5o0/you_broke_reddit_the_piday_outage/
  held:
    - what: the pod network is down
      part: mesh
      counts: away
      lasted: [313m, 315m]
      known: to the minute

solana-halt-2021:
  who: The Solana network
  date: 2021-09-14
  happened: Bots flooded the network, and validators ran out of memory.
  source: https://www.cryptotimes.io/2025/03/17/history-of-solanas-network-outages-since-its-inception/
  held:
    - what: block production stops
      part: solana
      counts: not well
      lasted: [17h, 18h]
      known: as 17 h 21 min from one source, as "roughly 17 hours" and "within 18 hours" from others

solana-halt-2023:
  who: The Solana network
  date: 2023-02-25
  happened: Blocks were finalised ever more slowly, until validators downgraded and restarted.
  source: https://www.coingabbar.com/en/crypto-currency-news/solana-mainnet-beta-outage-report-released-sol-price-at-risk
  held:
    - what: no transactions are processed
      part: solana
      counts: not well
      lasted: [1130m, 1183m]
      known: as 18 h 50 min from one source, as 05:46 to 01:28 UTC from another

solana-halt-2024:
  who: The Solana network
  date: 2024-02-06
  happened: The network halted until validators upgraded and restarted.
  source: https://cryptoinfowatch.com/2024/02/06/solana-blockchain-back-up-after-nearly-5-hour-outage-user-activity-resumes/
  held:
    - what: block production stops
      part: solana
      counts: not well
      lasted: [286m, 304m]
      known: as 4 h 46 min and as 09:53 to 14:57 UTC, from the same source

syseleven-certificate-2024:
  who: SysEleven, managed Kubernetes in one region
  date: 2024-02-10
  happened: A client certificate had expired, so a load balancer kept an old configuration; API servers were unreachable.
  source: https://www.syseleven-status.net/incident/487
  held:
    - what: the Kubernetes API is unreachable
      part: kubernetes-api
      counts: away
      lasted: [94m, 96m]
      known: to the minute, for the worst-affected cluster

talos-tunnel-stays-down-2026:
  who: A cluster of four machines with KubeSpan, one of them at another site
  date: 2026-04-20
  happened: After a brief network outage, one of three control-plane nodes could not reconnect to the remote machine, even after restarts.
  source: https://github.com/siderolabs/talos/issues/13160
  held:
    - what: most tunnels come back
      part: mesh
      counts: away
      lasted: not said
    - what: one tunnel does not come back
      part: mesh
      counts: not well
      lasted: for good
      because: its tunnels always recover with the network; stale endpoints are not modeled

vault-sealed-by-storage-2020:
  who: A three-server Vault cluster on object storage
  date: 2020-04-02
  happened: The storage failed, Vault sealed itself, and was sealed again after each restart.
  source: https://github.com/hashicorp/vault/issues/8698
  held:
    - what: Vault is sealed
      part: vault
      counts: away
      lasted: not said
