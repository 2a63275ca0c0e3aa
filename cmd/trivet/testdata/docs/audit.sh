# shellcheck shell=bash
# The events of docs/restore-a-prefix.md. It needs machines.sh.

# audited_cluster FIRST API_PORT starts a secured cluster as step 1 says, and its backup. FIRST is its --initial-cluster.
audited_cluster() {
  local first=$1 port=$2 member peer hosts=() urls=()
  for member in ${first//,/ }; do
    hosts+=("${member%:*}")
  done
  trivet cert init "${hosts[@]}"
  mkdir audit
  for member in ${first//,/ }; do
    peer=${member#*=}
    urls+=("https://${peer%:*}:$port")
    trivet serve --id "${member%=*}" --data /var/lib/trivet --certs /etc/trivet/certs --api "${peer%:*}:$port" --peer "$peer" \
      --initial-cluster "$first" --audit-prefix carts/ --audit-log "$PWD/audit/${member%=*}.log"
  done
  TRIVET_ENDPOINTS=$(IFS=,; echo "${urls[*]}")
  export TRIVET_ENDPOINTS TRIVET_CERTS=$PWD/certs/admin
  soon trivet token list
  target=$PWD/backups
  command trivet backup run --to "$target" --every 1s >backup.log 2>&1 &
  soon grep 'verified the snapshot' backup.log
}

# The cart is not text, and ends with newlines, which a shell variable would lose.
delete_through_a_follower() {
  local id urls
  trivet token create shop --write carts/ >shop.token
  trivet token create cleanup --write carts/ >cleanup.token
  printf '\200\0 apples\n\n' >cart
  trivet put --token-file shop.token carts/ann <cart
  trivet put --token-file shop.token carts/bob pears
  id=$(trivet status | awk '$2 == "follower" { id = $1 } END { print id }')
  IFS=, read -ra urls <<<"$TRIVET_ENDPOINTS"
  trivet delete --endpoints "${urls[${id#n} - 1]}" --token-file cleanup.token carts/ann
  [ "$(grep -l '"op":"delete"' audit/*)" = "audit/$id.log" ]
}

lose_the_prefix_and_its_history() {
  trivet delete --prefix carts/
  trivet put carts/bob newer
  trivet compact 9
  soon trivet restore --from "$target" --to 9 --prefix carts/ -o latest.jsonl
}
