# The shell into which the examples of a page are pasted. On its standard input are lines of `run
# FILE`: it runs them one after the other, each with its output in FILE.out, and names each once it
# is through. The first command that fails ends it, but for files after `try`.
set -eE -o pipefail
top=$PWD # a page may change the directory
trap 'echo "failed: $BASH_COMMAND"' ERR
trap 'trap - EXIT ERR; set +e; end_all' EXIT

# end_all ends what still runs.
end_all() {
  local others
  others=$(jobs -p | grep -vx "${cluster:-none}")
  [ -z "$others" ] || kill -KILL $others
  end_cluster
  wait
} 2>/dev/null

# end_cluster lets it end in its own time: it writes to this folder until then.
end_cluster() {
  [ -z "$cluster" ] || { kill -TERM "$cluster"; wait "$cluster" || :; }
  cluster=
} 2>/dev/null

# soon waits until a command succeeds.
soon() {
  local end=$((SECONDS + 30))
  until "$@" >soon.out 2>&1; do
    [ $SECONDS -lt $end ] || { echo "never came true: $*"; cat soon.out; exit 1; }
    sleep 0.05
  done
}

# `make cluster` and `make demo` go on until Ctrl-C, which the next of them stands for.
make() {
  local ready
  case $1 in
    cluster) ready='^Ctrl-C stops' ;;
    demo) ready='^Two instances' ;;
    *) command make "$@"; return ;;
  esac
  end_cluster
  command make "$@" >cluster.log 2>&1 &
  cluster=$!
  soon grep "$ready" cluster.log
}

# wait is for what was started here: the cluster is in a shell of its own.
wait() {
  [ $# -gt 0 ] || set -- $(jobs -p | grep -vx "${cluster:-none}")
  [ $# = 0 ] || builtin wait "$@"
}

# An error response fails, unless a comment in the example shows its status and body. Responses are
# also appended to the file answers, in case they go into a variable. A watch (-N) ends once it has begun.
curl() {
  if [[ " $* " == *" -N "* ]]; then
    command curl -sS --fail-with-body "$@" >watch.out 2>&1 &
    soon grep synced watch.out
    kill $!
    return
  fi
  command curl -sS --fail-with-body "$@" | tee -a "$top/answers" || shown_error $? || { echo "failed: curl $*" >&2; exit 1; }
}

# shown_error takes curl's exit status, which is 22 for an error response.
shown_error() {
  [ "$1" = 22 ] && [[ $(tail -n 1 "$top/answers") =~ \"status\":(4[0-9][0-9]) ]] && grep -q "# ${BASH_REMATCH[1]} {" "$current_task"
}

while read -r how file; do
  : >"$top/answers"
  current_task=$top/$file
  case $how in
    run) . "$top/$file" >"$top/$file.out" 2>&1 </dev/null ;;
    try) (. "$top/$file") >"$top/$file.out" 2>&1 </dev/null || : ;;
  esac
  echo "$file"
done
