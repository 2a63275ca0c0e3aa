# shellcheck shell=bash
# Runs the commands of "Without packages" in docs/install.md with private copies of /etc and /usr/local. That needs
# root; otherwise the commands do nothing.
source_root=$(cd "$TESTDATA/../../../.." && pwd)

# privately MACHINE COMMAND… runs a command with the /etc and /usr/local that are in the directory MACHINE.
privately() {
  [ -d "$1" ] || { mkdir -p "$1/local" "$1/log" && cp -a /etc "$1"; }
  # shellcheck disable=SC2016
  PATH=$PATH:/usr/sbin unshare --mount sh -ec 'mount --bind "$0/etc" /etc; mount --bind "$0/local" /usr/local; mount --bind "$0/log" /var/log; exec "$@"' "$@"
}

if [ "$UID" = 0 ] && unshare --mount true && ! getent passwd trivet trivet-backup | grep -q .; then
  # The archive has the layout of a release. A short script takes the place of the two binaries, which are slow to compress.
  mkdir archive
  printf '#!/bin/sh\n' | command tee archive/trivet >archive/kubectl-trivet
  "$source_root/tools/scripts/package-files" "$PWD/archive/trivet" "$(type -P trivet)" "$PWD/archive" /usr/local
  mv archive/etc/trivet/trivet.env archive/usr/local/share
  command tar -C archive/usr -czf trivet-0-linux-amd64.tar.gz local

  tar() { privately unpackaged tar "$@"; }
  useradd() { privately unpackaged useradd "$@"; }
  install() { privately unpackaged install "$@"; }
  # check_the_installation also requires that the packages create the same users, and can be installed again.
  check_the_installation() {
    privately packaged sh "$source_root/deploy/package/preinstall" &&
      privately packaged sh "$source_root/deploy/package/preinstall" &&
      [ "$(grep -c ^trivet packaged/etc/passwd)" = 2 ] &&
      [ "$(grep ^trivet packaged/etc/passwd)" = "$(grep ^trivet unpackaged/etc/passwd)" ] &&
      [ "$(privately unpackaged stat -c '%U %a' /etc/trivet/certs)" = 'trivet 700' ] &&
      privately unpackaged /usr/local/bin/trivet-export-redis --help &&
      ls unpackaged/etc/trivet/trivet.env unpackaged/local/share/doc/trivet/docs/install.md
  }
else
  tar() { :; }
  useradd() { :; }
  install() { :; }
  check_the_installation() { :; }
fi
