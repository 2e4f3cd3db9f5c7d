# Example logs for each fault that no recording or injected log covers; used by test_fault_detectability.py.
certificate:
  etcd-master-1.log: |
    2026-05-02 03:04:05.250001 I | embed: rejected connection from "192.0.2.9:4" (error "x509: certificate has expired or is not yet valid", ServerName "")
certificate-authority:
  vault-1.log: |
    2026-05-02T03:04:01.120Z [ERROR] core: join attempt failed: error="error during raft bootstrap init call: x509: certificate signed by unknown authority"
certificate-name:
  vault-1.log: |
    2026-05-02T03:04:01.120Z [ERROR] core: join attempt failed: error="error during raft bootstrap init call: x509: certificate is valid for vault.example, not vault-0.vault-internal"
certificate-shown:
  etcd-m-1.log: |
    {"level":"warn","ts":"2026-05-02T03:04:05.120Z","msg":"rejected connection","error":"remote error: tls: bad certificate"}
clock-skew:
  times.txt: |
    NODE        NTP-SERVER   NODE-TIME                                 NTP-SERVER-TIME
    192.0.2.1   ntp.example  2026-05-02 03:04:05.250000000 +0000 UTC   2026-05-02 03:05:05.250000000 +0000 UTC
    192.0.2.2   ntp.example  2026-05-02 03:05:05.350000000 +0000 UTC   2026-05-02 03:05:05.250000000 +0000 UTC
corrupt:
  etcd-master-1.log: |
    {"level": "panic", "ts": "2026-05-02T03:04:05Z", "msg": "snap file is corrupt"}
crash:
  journal.txt: |
    Jul 19 20:28:34 m-1 systemd[1]: web.service: Scheduled restart job, restart counter is at 7.
    Jul 19 20:28:34 m-1 systemd[1]: web.service: Scheduled restart job, restart counter is at 8.
deleted-by-controller:
  audit.log: |
    {"kind": "Event", "apiVersion": "audit.k8s.io/v1", "auditID": "1", "stage": "ResponseComplete", "verb": "delete", "requestURI": "/api/v1/nodes/m-2", "user": {"username": "system:serviceaccount:kube-system:node-controller"}, "objectRef": {"resource": "nodes", "name": "m-2"}, "responseStatus": {"code": 200}, "requestReceivedTimestamp": "2026-05-02T03:00:10.000000Z", "stageTimestamp": "2026-05-02T03:00:10.010000Z"}
diskless:
  etcd-master-1.log: |
    {"level": "info", "ts": "2026-05-02T03:00:10.000Z", "msg": "peer became inactive (message send to peer failed)", "peer-id": "2bf21d07e5a84c22"}
    {"level": "info", "ts": "2026-05-02T03:01:10.000Z", "msg": "removed member", "removed-remote-peer-id": "2bf21d07e5a84c22", "removed-remote-peer-urls": ["https://192.0.2.2:2380"]}
    {"level": "info", "ts": "2026-05-02T03:01:10.100Z", "msg": "added member", "added-peer-id": "4d61fe69d02b48a6", "added-peer-peer-urls": ["https://192.0.2.2:2380"]}
  before.txt: |
    1ad0c5b7a2d4c311, started, m-1, https://192.0.2.1:2380, https://192.0.2.1:2379, false
    2bf21d07e5a84c22, started, m-2, https://192.0.2.2:2380, https://192.0.2.2:2379, false
    3c710e9b35f26c33, started, m-3, https://192.0.2.3:2380, https://192.0.2.3:2379, false
disruptive-rejoin:
  vault-0.log: |
    2026-05-02T03:00:40.000Z [ERROR] storage.raft: peer has newer term, stopping replication: peer="{Voter 7c1e0d52-0f3a-4b7d-9a41-2f7e6b8c9d10 vault-2.vault-internal:8201}"
  vault-2.log: |
    2026-05-02T03:00:05.000Z [INFO]  storage.raft: heartbeat timeout reached, starting election: last-leader-addr=vault-0 last-leader-id=x
    2026-05-02T03:00:46.000Z [INFO]  core: post-unseal setup complete
ends-again:
  events.txt: |
    LAST SEEN   TYPE      REASON   OBJECT   MESSAGE
    11s         Warning   BackOff   pod/geth-0   Back-off restarting failed container geth in pod geth-0_chains
evicted:
  journal.txt: |
    kubelet[7]: I0502 eviction_manager.go:340] eviction manager: must evict pod(s) to reclaim ephemeral-storage
full-disk:
  vault-0.log: |
    2026-05-02T03:04:05.250Z [ERROR] storage.raft: failed to take snapshot: error="no space left on device"
instance:
  events.jsonl: |
    {"detail-type": "EC2 Instance State-change Notification", "source": "aws.ec2", "time": "2026-05-02T03:01:30Z", "detail": {"instance-id": "i-0123456789abcdef0", "state": "terminated"}}
  instances.txt: |
    InstanceId            PrivateIpAddress  Name
    i-0123456789abcdef0   10.7.0.9          north
instance-impaired:
  events.jsonl: |
    {"InstanceStatuses": [{"InstanceId": "i-0123456789abcdef0", "SystemStatus": {"Status": "impaired", "Details": [{"ImpairedSince": "2026-05-02T03:00:00Z", "Status": "failed"}]}, "InstanceStatus": {"Status": "ok"}, "Events": [{"Code": "instance-retirement", "Description": "degraded hardware", "NotBefore": "2026-05-09T03:00:00Z"}]}]}
  instances.txt: |
    InstanceId            PrivateIpAddress  Name
    i-0123456789abcdef0   10.7.0.9          north
killed:
  journal.log: |
    2026-05-02T03:00:10+0000 m-1 systemd[1]: etcd.service: Main process exited, code=killed, status=9/KILL
lost-log:
  etcd-master-1.log: |
    panic: tocommit(9) is out of range [lastIndex(0)]
misjoined:
  etcd-m-1.log: |
    {"level": "info", "ts": "2026-05-02T03:00:01.000Z", "msg": "discovery failed", "error": "member 1ad0c5b7a2d4c311 has already been bootstrapped"}
missed-upgrade:
  node.json: |
    {"block": "Num:900,ID:00ab", "solidityBlock": "Num:880,ID:00ab", "peerList": [], "configNodeInfo": {"codeVersion": "4.8.0"}, "currentTimeMillis": 1777701600000}
  tron.log: |
    03:00:00.000 ERROR [sync-handle-block] [net](A.java:7) Process block failed, Num:700,ID:00ab, reason: Does not support code : 88
    05:00:09.000 ERROR [sync-handle-block] [net](A.java:7) Process block failed, Num:700,ID:00ab, reason: Does not support code : 88
no-instance:
  events.jsonl: |
    {"ActivityId": "i-0fedcba9876543210", "AutoScalingGroupName": "masters", "Description": "Launching a new EC2 instance: i-0fedcba9876543210", "Cause": "At 2026-05-02T03:00:04Z an instance was started.", "StartTime": "2026-05-02T03:00:05+00:00", "EndTime": "2026-05-02T03:00:45+00:00", "StatusCode": "Cancelled", "StatusMessage": "Termination Reason: Client.InternalError: Client error on launch"}
  instances.txt: |
    InstanceId            PrivateIpAddress  Name
    i-0123456789abcdef0   10.7.0.9          north
no-place:
  events.txt: |
    LAST SEEN   TYPE      REASON   OBJECT   MESSAGE
    11s         Warning   FailedScheduling   pod/geth-0   0/3 nodes are available: 3 Insufficient cpu
not-yet-valid:
  paste.txt: |
    192.0.2.1: user: warning: [1970-01-01T00:00:20Z]: [talos] controller failed {"error": "x509: certificate has expired or is not yet valid: current time 1970-01-01T00:00:20Z is before 2026-05-02T03:14:05Z"}
observation-gap:
  query.json: |
    {"status": "success", "data": {"resultType": "matrix", "result": [{"metric": {"__name__": "etcd_server_leader_changes_seen_total", "instance": "192.0.2.1:2381"}, "values": [[1777690800, "7"], [1777690830, "7"], [1777690860, "7"], [1777690890, "7"], [1777691160, "7"], [1777691190, "7"], [1777691220, "7"], [1777691250, "7"]]}]}}
omni-link:
  omni.log: |
    {"level":"warn","ts":1777690810.5,"caller":"device/send.go:138","msg":"peer(abcd…wxyz) - Failed to send handshake initiation: no known endpoint for peer","component":"siderolink"}
open-files:
  watcher.log: |
    I0502 03:04:05.000000       1 main.go:7] begins
    panic: no watcher: too many open files

    goroutine 1:
peer-lost:
  etcd-master-1.log: |
    {"level": "info", "ts": "2026-05-02T03:00:10.000Z", "msg": "peer became inactive (message send to peer failed)", "peer-id": "2bf21d07e5a84c22"}
    {"level": "info", "ts": "2026-05-02T03:01:10.000Z", "msg": "removed member", "removed-remote-peer-id": "2bf21d07e5a84c22", "removed-remote-peer-urls": ["https://192.0.2.2:2380"]}
    {"level": "info", "ts": "2026-05-02T03:03:20.000Z", "msg": "added member", "added-peer-id": "4d61fe69d02b48a6", "added-peer-peer-urls": ["https://192.0.2.2:2380"]}
peers-unreached:
  vault-0.log: |
    2026-05-02T03:00:01.000Z [ERROR] storage.raft: failed to make requestVote RPC: target="{Voter vault-1 vault-1.vault-internal:8201}" error="dial tcp 192.0.2.7:8201: i/o timeout"
    2026-05-02T03:00:02.000Z [ERROR] storage.raft: failed to make requestVote RPC: target="{Voter vault-2 vault-2.vault-internal:8201}" error="dial tcp 192.0.2.7:8201: i/o timeout"
pod-security:
  events.txt: |
    LAST SEEN   TYPE      REASON   OBJECT   MESSAGE
    11s         Warning   FailedCreate   pod/geth-0   pods "geth-0" is forbidden: violates PodSecurity "restricted:latest"
runtime-hangs:
  pod.txt: |2
      Warning  Failed  12m (x2 over 12m)  kubelet  Error: failed to reserve container name "web_0"
second-cluster:
  etcd-m-1.log: |
    2026-05-02 03:04:05.120301 E | rafthttp: request cluster ID mismatch (got 1ad0c5b7a2d4c311 want 2bf21d07e5a84c22)
small-skew:
  times.txt: |
    NODE        NTP-SERVER   NODE-TIME                                 NTP-SERVER-TIME
    192.0.2.1   ntp.example  2026-05-02 03:05:02.250000000 +0000 UTC   2026-05-02 03:05:05.250000000 +0000 UTC
    192.0.2.2   ntp.example  2026-05-02 03:05:05.350000000 +0000 UTC   2026-05-02 03:05:05.250000000 +0000 UTC
terminated-by-asg:
  handler.log: |
    2026/05/02 03:04:05 INF Requesting instance drain event-id=asg-lifecycle-term-31 instance-id=i-1 kind=X node-name=node-1
terminated-by-aws:
  handler.log: |
    2026/05/02 03:04:05 INF Requesting instance drain event-id=spot-itn-31 instance-id=i-1 kind=X node-name=node-1
terminated-by-person:
  events.jsonl: |
    {"eventTime": "2026-05-02T03:00:06Z", "eventSource": "ec2.amazonaws.com", "eventName": "TerminateInstances", "userIdentity": {"type": "IAMUser", "userName": "ada"}, "requestParameters": {"instancesSet": {"items": [{"instanceId": "i-0123456789abcdef0"}]}}}
  instances.txt: |
    InstanceId            PrivateIpAddress  Name
    i-0123456789abcdef0   10.7.0.9          north
throttled:
  query.json: |
    {"status": "success", "data": {"resultType": "matrix", "result": [{"metric": {"__name__": "container_cpu_of_limit", "instance": "", "pod": "vault-0"}, "values": [[1777690800, "0.1"], [1777690830, "0.2"], [1777690860, "0.98"], [1777690890, "0.99"]]}]}}
timeout:
  dmesg.txt: |
    wireguard: kubespan: Handshake for peer 7 (192.0.2.9:51820) did not complete after 5 seconds, retrying (try 2)
    wireguard: kubespan: Handshake for peer 7 (192.0.2.9:51820) did not complete after 5 seconds, retrying (try 3)
vault-ended:
  vault-1.log: |
    2026-05-02T03:00:42.000Z [WARN]  storage.raft: heartbeat timeout reached, starting election: last-leader-addr=10.244.0.7:8201 last-leader-id=vault-0
    2026-05-02T03:00:45.000Z [INFO]  storage.raft: election won: term=4 tally=2
    2026-05-02T03:00:46.000Z [INFO]  core: post-unseal setup complete
    2026-05-02T03:00:47.000Z [ERROR] storage.raft: failed to appendEntries to: peer="{Voter vault-0 10.244.0.7:8201}" error="dial tcp 10.244.0.7:8201: connect: connection refused"
    2026-05-02T03:00:47.000Z [ERROR] storage.raft: failed to heartbeat to: peer=10.244.0.7:8201 backoff time=1s error="dial tcp 10.244.0.7:8201: connect: connection refused"
    2026-05-02T03:01:00.000Z [ERROR] storage.raft: failed to appendEntries to: peer="{Voter vault-0 10.244.0.7:8201}" error="dial tcp 10.244.0.7:8201: connect: connection refused"
    2026-05-02T03:01:00.000Z [ERROR] storage.raft: failed to heartbeat to: peer=10.244.0.7:8201 backoff time=1s error="dial tcp 10.244.0.7:8201: connect: connection refused"
vault-peer:
  vault-0.log: |
    2026-05-02T03:00:01.000Z [WARN]  storage.raft: failed to contact: server-id=7c1e0d52-0f3a-4b7d-9a41-2f7e6b8c9d10 time=11h50m59s
vault-removed:
  vault-0.log: |
    2026-05-02T03:00:20.000Z [INFO]  storage.raft: updating configuration: command=RemoveServer server-id=vault-2 server-addr= servers="[]"
    2026-05-02T03:00:20.010Z [INFO]  storage.raft: removed peer, stopping replication: peer=vault-2 last-index=63
    2026-05-02T03:00:20.040Z [INFO]  storage.raft.autopilot: removed server: id=vault-2
    {"time": "2026-05-02T03:00:50.05Z", "type": "response", "auth": {"display_name": "ada"}, "request": {"id": "d68e", "operation": "update", "path": "sys/storage/raft/remove-peer"}}
zombie-voters:
  etcd-master-1.log: |
    {"level": "info", "ts": "2026-05-02T03:00:05.000Z", "msg": "Detected member only in v3store but missing in v2store", "member": "{ID:3c710e9b35f26c33 RaftAttributes:{PeerURLs:[https://192.0.2.3:2380] IsLearner:false} Attributes:{Name:m-3 ClientURLs:[]}}"}
    {"level": "info", "ts": "2026-05-02T03:00:06.000Z", "msg": "1ad0c5b7a2d4c311 switched to configuration voters=(1932261632643482385)"}
    {"level": "info", "ts": "2026-05-02T03:00:06.100Z", "msg": "1ad0c5b7a2d4c311 switched to configuration voters=(1932261632643482385 3166625407749868578 4355278374431779891)"}
