# The machines of docs/start-a-cluster.md are folders here, each named like the member that runs there.
# `machine` is the one that the reader is at.

# A member goes on in the background. Addresses beyond loopback want --certs or --insecure, which those
# that they are moved to would not. The folders of trivet cert init were copied to the machines.
trivet() {
  case $1 in
    serve)
      [[ " $* " == *" --insecure "* || " $* " == *" --certs "* ]] || { echo "it would be refused without --certs"; return 1; }
      machine=$3
      mkdir -p "$machine"
      set -- "${@//"/etc/trivet/certs"/"$PWD/$machine/certs"}"
      [ ! -d "certs/$machine" ] || mv "certs/$machine" "$machine/certs"
      printf '%q ' exec trivet "${@//"/var/lib/trivet"/"$PWD/$machine/data"}" >"$machine/unit"
      systemctl start trivet
      ;;
    cert) command trivet "${@//"/etc/trivet/certs"/"$PWD/$machine/certs"}" ;;
    recover) command trivet "${@//"/var/lib/trivet"/"$PWD/$machine/data"}" --yes ;; # what it asks
    *) command trivet "${@//"/var/lib/trivet"/"$PWD/$machine/data"}" ;;
  esac
}

systemctl() {
  case $1 in
    restart)
      systemctl stop trivet
      systemctl start trivet
      ;;
    start)
      bash "$machine/unit" >>"$machine/log" 2>&1 &
      echo $! >"$machine/pid"
      ;;
    stop)
      kill "$(cat "$machine/pid")"
      wait "$(cat "$machine/pid")"
      ;;
  esac
}

# open_cluster FIRST API…: a new cluster that nobody has closed. FIRST is its --initial-cluster.
open_cluster() {
  local first=$1 member
  for member in ${first//,/ }; do
    shift
    trivet serve --id "${member%=*}" --data /var/lib/trivet --insecure --api "$1" --peer "${member#*=}" --initial-cluster "$first"
  done
}

# secured_cluster FIRST API_PORT: the cluster that docs/start-a-cluster.md bootstraps. FIRST is its --initial-cluster.
secured_cluster() {
  local member peer
  trivet cert init $(sed 's/:[0-9]*//g; s/,/ /g' <<<"$1")
  for member in ${1//,/ }; do
    peer=${member#*=}
    trivet serve --id "${member%=*}" --data /var/lib/trivet --certs /etc/trivet/certs --api "${peer%:*}:$2" --peer "$peer" --initial-cluster "$1"
  done
}

# lose MACHINE…: it is gone, and its disk.
lose() {
  local lost
  for lost in "$@"; do
    kill -KILL "$(cat "$lost/pid")"
    wait "$(cat "$lost/pid")" || :
    command rm -r "$lost"
  done
}
