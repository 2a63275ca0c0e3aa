# The machines of docs/install.md are folders here, each named like the member that runs there. `machine` is the one
# that the reader is at, and port and peer_port are those of the service. Packages and containers are tried
# elsewhere (tools/scripts/package-check); here, the files that a command names have to be there.
machine=n1
deploy=$(cd "$TESTDATA/../../../../deploy" && pwd)

# here prints arguments with the paths of the machine as they are in this folder.
here() {
  local arg
  for arg in "$@"; do
    arg=${arg//"/etc/trivet"/"$PWD/$machine/etc"}
    printf '%s\n' "${arg//"/var/lib/trivet"/"$PWD/$machine/data"}"
  done
}
on_machine() {
  local args
  mapfile -t args < <(here "$@")
  command "${args[@]}"
}

make() { command make -n "$@"; }
apt() {
  [ "$1" != install ] || [ -e "$machine/etc/trivet.env" ] ||
    command install -D -t "$machine/etc" -m 644 "$deploy/systemd/trivet.env"
}
tee() { on_machine tee "$@"; }
find() { on_machine find "$@"; }
rm() { on_machine rm "$@"; }
install() {
  mkdir -p "$machine/etc/certs"
  [ "$1 $2 $3 $4" = "-o trivet -g trivet" ] && shift 4 # there is no such user
  if [[ " $*" == *" n1/"* ]]; then on_machine install -m 600 "certs/$machine"/* /etc/trivet/certs; else on_machine install "$@"; fi
}
# A member that is started by hand goes on in the background. Its addresses are moved to loopback, where it would not
# need --certs or --insecure.
trivet() {
  local args
  case $1 in
    serve)
      [[ " $* " == *" --insecure "* || " $* " == *" --certs "* ]] || { echo "it would be refused without --certs"; return 1; }
      machine=$3
      mkdir -p "$machine/etc"
      mapfile -t args < <(here "$@")
      (exec trivet "${args[@]}") >>"$machine/log" 2>&1 &
      echo $! >"$machine/pid"
      ;;
    *) TRIVET_CERTS=$(here "$TRIVET_CERTS") TRIVET_API=$(address):$port on_machine trivet "$@" ;;
  esac
}
address() { echo "127.0.0.${machine#n}"; }

systemctl() {
  case "$*" in
    "enable --now trivet" | "start trivet")
      (
        set -a
        unset TRIVET_ENDPOINTS TRIVET_CERTS
        eval "$(sed -n 's/^Environment=//p' "$deploy/systemd/trivet.service")"
        . "$machine/etc/trivet.env"
        for name in ${!TRIVET_*}; do printf -v "$name" %s "$(here "${!name}")"; done
        TRIVET_API=$(address):$port TRIVET_PEER=$(address):$peer_port exec trivet serve
      ) >>"$machine/log" 2>&1 &
      echo $! >"$machine/pid"
      ;;
    "restart trivet")
      systemctl stop trivet
      systemctl start trivet
      ;;
    "stop trivet")
      [ -e "$machine/pid" ] || return 0
      kill "$(cat "$machine/pid")"
      wait "$(cat "$machine/pid")" && command rm "$machine/pid"
      ;;
  esac
}

# others does on the second and third machine what the page did on the first.
others() {
  for machine in n2 n3; do
    apt install
    install n1/
    sed -n 's/=n1$/='$machine'/; /^TRIVET_/p' n1/etc/trivet.env >>"$machine/etc/trivet.env"
    systemctl enable --now trivet
  done
  machine=n1
}

# lose MACHINE: it is gone, and its disk.
lose() {
  kill -KILL "$(cat "$1/pid")"
  wait "$(cat "$1/pid")" || :
  command rm -r "$1"
}

# there requires the files of a command that are in this source.
there() {
  local arg
  for arg in "$@"; do
    case $arg in deploy/*) [ -e "$deploy/${arg#deploy/}" ] ;; esac
  done
}
docker() { there "$@"; }
