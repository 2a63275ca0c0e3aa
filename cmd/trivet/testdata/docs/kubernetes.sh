# docs/kubernetes.md edits the manifests, so it gets a copy.
mkdir -p deploy
cp -r "$TESTDATA/../../../../deploy/kubernetes" deploy

# kubectl requires the files that it is given, and consumes its input.
kubectl() {
  local arg
  for arg in "$@"; do
    case $arg in
    deploy/* | certs/* | join) [ -e "$arg" ] || return ;;
    - | */dev/stdin) [ -n "$(cat)" ] || return ;;
    --dry-run=client) echo 'kind: Secret' ;;
    esac
  done
}

# Commands that need a cluster are only parsed.
trivet() {
  if [ "$1" = cert ]; then command trivet "$@"; else command trivet "$@" --help; fi
}
