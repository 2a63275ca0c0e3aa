#!/usr/bin/env bash
# pool-instance.sh HOST:PORT CMD…: runs CMD as an instance of the pool carts, using only the HTTP API.
api=http://localhost:7071 address=$1
instance=$api/v1/pools/carts/instances/$address
"${@:2}" & service=$!
until curl -fs -o /dev/null "$address/healthz"; do sleep 0.1; done
trap stop=1 TERM INT # from now on, leave the pool before exiting
lease=$(curl -fsS -X PUT "$instance" -d "{\"address\":\"$address\"}" | jq .lease)

give_back() { # release the requested partitions
  curl -fsS "$instance" | jq '{partitions: [.partitions[] | select(.state == "releasing") | {partition, token}]}' |
    curl -fsS -o /dev/null "$api/v1/pools/carts/release" -d @-
}
while [ -z "$stop" ] && kill -0 $service; do
  status=$(curl -s -o /dev/null -w '%{http_code}' -X PUT "$api/v1/leases/$lease")
  [ "$status" != 404 ] || break # replaced or expired; other errors are transient
  give_back
  sleep 1 & wait $!
done
curl -fsS -X POST "$instance/drain"
give_back
curl -fsS -X POST "$instance/drain?wait=30s" # until the load balancers have taken it out
kill $service; wait $service
curl -fsS -X DELETE "$instance"
