#!/usr/bin/env sh
# upstream.sh RELOAD…: writes the ready instances to carts.servers, and runs RELOAD if they changed.
# See docs/reference/pool-platforms.md.
trivet pool describe carts --json > carts.json || exit
jq -r '.instances[] | select(.state == "ready") | "server \(.address) weight=\(.weight);"' carts.json > carts.new
# An instance that vanished without a drain is unhealthy, or has only lost contact with Trivet. Until another
# one joins, keep it as a backup, and use it if such instances outnumber the ready ones.
if [ -e carts.servers ] && [ -z "$(grep -vxFf carts.servers carts.new)" ]; then
  jq -r '.instances[] | "server \(.address) "' carts.json > carts.known
  grep -vFf carts.known carts.servers | sed 's/ backup;/;/' > carts.lost
  [ "$(wc -l < carts.lost)" -gt "$(wc -l < carts.new)" ] && role= || role=' backup'
  sed "s/;/$role;/" carts.lost >> carts.new
fi
# nginx rejects an empty upstream.
if [ -s carts.new ] && ! cmp -s carts.new carts.servers; then mv carts.new carts.servers && "$@"; fi
