# sync

# Omni passes a change from one machine to the next without waiting for their pods, so `sync` gives each a turn.
# - A worker waits under Omni's lock, which holds back its config and its upgrades.
# - Omni cannot lock a control-plane node. It waits with the `Machine` document that Omni already has.
# An interruption leaves the later machines as they are. `omnictl cluster template sync` would release them all.

TEMPLATE=omni-template.local.yaml
CLASSES=omni-classes.local.yaml
OMNI=omni.sidero.dev
OWN_RESOURCE='/([0-9]+-cm-|schematic-)?[0-9a-f]{8}-[-0-9a-f]{27}[-)]'
OMNI_SETTLE_S=${SETTLE_S:-20}
UNSEAL_HINT='If a Vault pod is sealed: sh operate.sh vault POD operator unseal'

# list_in_omni TYPE [,LABEL...] prints the IDs of the cluster's resources.
list_in_omni() {
  omnictl get "$1" -l "$OMNI/cluster=$CLUSTER${2:-}" -o 'jsonpath={.metadata.id}'
}

# list_staying ROLE prints the UUIDs of the machines that have a Node, and that the copies keep in the cluster.
list_staying() {
  joined=$(list_in_omni clustermachinestatuses ",$OMNI/node-name,$OMNI/role-$1") || exit
  for uuid in $joined; do
    ! grep -q "$uuid" "$TEMPLATE" $classes || printf '%s ' "$uuid"
  done
}

# list_others WORD LIST...
list_others() {
  excluded=$1
  shift
  for item; do
    [ "$item" = "$excluded" ] || printf '%s ' "$item"
  done
}

read_node_name() {
  omnictl get clustermachinestatus "$1" -o 'jsonpath={.metadata.labels.omni\.sidero\.dev/node-name}'
}

list_pods_on_node() {
  kubectl get pods --namespace="$namespace" --selector="$selector" --field-selector="spec.nodeName=$node" \
    --output=jsonpath='{.items[*].metadata.name}'
}

# omnictl prints each field on its own line. Stage 4 is "running".
is_healthy() {
  health=$(omnictl get clustermachinestatus "$1" -o 'jsonpath={.spec.stage}{.spec.ready}{.spec.lastconfigerror}') &&
    [ "$health" = "$(printf '4\ntrue')" ]
}

# are_updated UUID... sets `obstacle` unless they all run what Omni has for them. So does a failed request.
are_updated() {
  obstacle="Omni does not answer"
  pending=$(list_in_omni machinependingupdates) || return 1
  for uuid; do
    ! is_among "$uuid" $ignored || continue
    name=$(read_node_name "$uuid") || return 1
    obstacle="$name is not healthy, or rejects its config: omnictl get clustermachinestatus $uuid -o yaml"
    is_healthy "$uuid" || return 1
    obstacle="$name does not run its new config or version yet. $UNSEAL_HINT"
    ! is_among "$uuid" $pending || return 1
    kubelet=$(get default "node/$name" '{.status.nodeInfo.kubeletVersion}') || return 1
    [ "$kubelet" = "$KUBERNETES_VERSION" ] || return 1
  done
}

has_recovered() {
  are_updated "$1" || return 1
  for path in $guarded; do
    obstacle="${path#*/} is not Ready. $UNSEAL_HINT"
    (namespace=${path%/*}; is_serving "${path#*/}") || return 1
  done
}

# wait_until_stable SECONDS CHECK... Right after a write, Omni still reports the earlier state, and a replica that has
# lost its peers is still Ready.
wait_until_stable() {
  required_s=$1 stable_s=0
  shift
  while :; do
    if ! "$@"; then
      stable_s=0
      pause "$obstacle"
    elif [ "$stable_s" -lt "$required_s" ]; then
      stable_s=$((stable_s + 2))
      pause "the cluster must stay healthy for $required_s s"
    else
      return 0
    fi
  done
}

# The diff names a machine's own resources by its UUID. Any other can reach every machine, and so can the classes.
is_reached() {
  grep -q "$1" "$work/changed" $classes || [ -s "$work/shared" ]
}

# print_shared_settings TEMPLATE prints the patches of the cluster and of the control plane. It leaves out flannel's
# settings, which take effect only at a manifest sync.
print_shared_settings() {
  awk '
    { column = match($0, /[^ ]/) }
    !column { next }
    column <= patch_column { patch_column = 0 }
    column <= flannel_column { flannel_column = 0 }
    column == 1 && $1 == "kind:" { is_shared = $2 == "Cluster" || $2 == "ControlPlane" }
    !patch_column {
      patch_column = is_shared ? index($0, "inline:") : 0
      kind = ""
      next
    }
    $1 == "---" || $1 == "apiVersion:" { kind = ""; next }
    $1 == "kind:" { kind = $2 }
    $1 == "flannel:" { flannel_column = column }
    kind != "KubeFlannelCNIConfig" && !flannel_column { print substr($0, column) }
  ' "$1"
}

changes_shared_settings() {
  grep -q ConfigPatches "$work/shared" &&
    [ "$(print_shared_settings "$TEMPLATE")" != "$(print_shared_settings "$work/running.yaml")" ]
}

# Sync the template with a lock for each `locked` worker, and the running document for each `held` control-plane node.
sync_template() {
  awk -v locked="$locked" -v held="$held" -v template="$TEMPLATE" '
    function is_among(word, words) { return word != "" && index(" " words " ", " " word " ") }
    function end_document() {
      if (is_running && is_among(name, held)) {
        printf "---\n%s", text
        replaced++
      } else if (!is_running && text != "" && !is_among(name, held)) {
        printf "---\n%s%s", text, is_among(name, locked) ? "locked: true\n" : ""
      }
      text = name = ""
    }
    FNR == 1 || /^---/ { end_document(); is_running = FILENAME != template }
    /^name:/ { name = $2; gsub(/["\047]/, "", name) }
    !/^(---|#)/ { text = text $0 "\n" }
    END { end_document(); exit replaced != split(held, names) }
  ' "$TEMPLATE" "$work/running.yaml" > "$work/turn.yaml" ||
    fail "\`omnictl cluster template export\` lacks a control-plane node, so nothing can hold it back"
  omnictl cluster template sync -f "$work/turn.yaml"
}

# Set `locked` and `held` to the machines that must wait for a turn. Nothing is changed yet.
choose_waiting() {
  for uuid in $workers; do
    record=$(omnictl get machinesetnode "$uuid" -o yaml)
    case $record in
      *"$OMNI/locked:"*)
        [ -n "$resumes" ] || fail "machine $uuid is locked in Omni. If an interrupted sync left that lock, add" \
          "--resume, which lifts every lock in its turn. Otherwise: omnictl cluster machine unlock $uuid"
        locked="$locked $uuid" ;;
      *) ! is_reached "$uuid" || locked="$locked $uuid" ;;
    esac
  done
  for uuid in $control_plane; do
    ! is_reached "$uuid" || held="$held $uuid"
  done
  [ -n "$held" ] || return 0
  omnictl cluster template export --cluster "$CLUSTER" > "$work/running.yaml"
  if [ "$(echo "$held" | wc -w)" -gt 1 ] && changes_shared_settings; then
    [ "$option" = --allow-outage ] ||
      fail "this changes a patch that all control-plane nodes share, so Omni would pass it on without waiting for" \
        "their pods. Stop the controller, adopt the cluster and run \`meshlab apply\`. To take that risk instead," \
        "add --allow-outage"
    held=
  fi
}

find_unready_pod() {
  select_service "$@"
  local_pods=$(list_pods_on_node)
  for pod in $local_pods; do
    is_serving "$pod" || is_sound=
  done
}

# Set `turns`. A machine that is in trouble goes first: the others would wait for it, and the change may be its repair.
order_turns() {
  troubled= sound=
  for machine in $held $locked; do
    node=$(read_node_name "$machine") is_sound=true
    is_healthy "$machine" || is_sound=
    each_service find_unready_pod
    if [ -n "$is_sound" ]; then
      sound="$sound $machine"
    else
      troubled="$troubled $machine"
    fi
  done
  turns="$troubled $sound"
}

# Wait until a Service can do without its pod on `node`, and add that pod to those that must serve again.
guard_pods() {
  select_service "$@"
  members=$(list_pods "$namespace" "$selector")
  siblings=$(($(echo "$members" | wc -w) - 1))
  local_pods=$(list_pods_on_node)
  for pod in $local_pods; do
    is_serving "$pod" || continue
    guarded="$guarded $namespace/$pod"
    recovery_s=$((settle_s > recovery_s ? settle_s : recovery_s))
    [ "$siblings" -eq 0 ] || wait_for_spares "$pod" $((needed < siblings ? needed : siblings))
  done
}

take_turn() {
  node=$(read_node_name "$1") guarded= recovery_s=$OMNI_SETTLE_S
  echo "It is the turn of $node."
  unlocked=$(list_others "$1" $control_plane $workers)
  for uuid in $locked; do
    unlocked=$(list_others "$uuid" $unlocked)
  done
  wait_until_stable "$OMNI_SETTLE_S" are_updated $unlocked
  each_service guard_pods
  if is_among "$1" $locked; then
    locked=$(list_others "$1" $locked)
    omnictl cluster machine unlock "$1"
  else
    held=$(list_others "$1" $held)
    sync_template
  fi
  wait_until_stable "$recovery_s" has_recovered "$1"
}

sync_machines() {
  option= resumes= classes= locked= held= ignored=
  for argument; do
    case $argument in
      --allow-outage) option=$argument ;;
      --resume) resumes=true ;;
      *) echo "$USAGE" >&2; exit 2 ;;
    esac
  done
  [ ! -f omni-classes.yaml ] || classes=$CLASSES
  for copy in "$TEMPLATE" $classes; do
    [ -s "$copy" ] || fail "$copy is missing. README.md has the commands that write it"
  done
  clusters=$(omnictl get clusters -o 'jsonpath={.metadata.id}')
  is_among "$CLUSTER" $clusters || require_safeguards

  make_work_folder
  omnictl cluster template diff -f "$TEMPLATE" > "$work/diff"
  ! grep -q "^-.*$OMNI/cluster-locked:" "$work/diff" ||
    fail "the cluster is locked in Omni. To change it: omnictl cluster unlock $CLUSTER"
  awk '/^(---|\+\+\+) / && $2 != "/dev/null"' "$work/diff" > "$work/changed"
  grep -Ev "$OWN_RESOURCE" "$work/changed" > "$work/shared" || [ $? -eq 1 ]
  : > "$work/running.yaml"
  control_plane=$(list_staying controlplane)
  workers=$(list_staying worker)
  choose_waiting
  if [ -n "$held$locked" ]; then
    each_replica require_same_machine
    each_address label_pods
  fi
  order_turns
  for uuid in $control_plane $workers; do
    [ "$option" != --allow-outage ] || is_healthy "$uuid" || ignored="$ignored $uuid"
  done

  # A sync writes the patches before the locks, and has none for the members of a class.
  for uuid in $locked; do
    omnictl cluster machine lock "$uuid"
  done
  [ -z "$classes" ] || omnictl apply -f "$classes"
  sync_template
  for machine in $turns; do
    take_turn "$machine"
  done
  omnictl cluster template status -f "$TEMPLATE" --wait 30m
}
