# The pages name the chart, the manifests, and the files that kubectl trivet certs creates.
mkdir -p deploy
cp -r "$TESTDATA/../../../../deploy/"{helm,kubernetes} deploy
trivet cert init trivet-0=localhost

# kubectl requires the files that it is given. The tests of cmd/kubectl-trivet parse the plugin's commands.
kubectl() {
  local arg
  for arg in "$@"; do
    case $arg in
    deploy/* | certs/*) [ -e "$arg" ] || exit ;;
    esac
  done
}

# helm renders the chart with the page's values, if it is installed.
helm() {
  ! type -P helm || command helm template "${@:2}" --kube-version 1.30.0 >/dev/null || exit
}
