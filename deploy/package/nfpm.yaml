# The packages for Debian and Red Hat: tools/scripts/package sets the variables.
name: trivet
arch: ${PACKAGE_ARCH}
platform: linux
version: ${VERSION_OF_PACKAGE}
section: database
priority: optional
maintainer: The Trivet authors <trivet@example.com>
description: |
  Replicated key-value store
  Three or five members keep the same data with Raft. Every member takes every
  read and write, and an acknowledged write survives the loss of any minority.
contents:
  - {src: "${PACKAGE_ROOT}/usr/", dst: /usr/, type: tree, expand: true}
  - {src: "${PACKAGE_ROOT}/usr/share/zsh/site-functions/_trivet", dst: /usr/share/zsh/vendor-completions/_trivet, expand: true, packager: deb}
  - {src: deploy/systemd/trivet.env, dst: /etc/trivet/trivet.env, type: config|noreplace, file_info: {mode: 0644}}
  - {dst: /etc/trivet/certs, type: dir, file_info: {mode: 0700, owner: trivet, group: trivet}}
overrides:
  deb:
    suggests: [ca-certificates, jq, redis-tools] # the first for backups to a bucket, the others for trivet-export-redis
  rpm:
    depends: [/usr/sbin/useradd]
rpm:
  buildhost: localhost # by default it is this machine's name
scripts:
  preinstall: deploy/package/preinstall
  postinstall: deploy/package/postinstall
  preremove: deploy/package/preremove
  postremove: deploy/package/postremove
