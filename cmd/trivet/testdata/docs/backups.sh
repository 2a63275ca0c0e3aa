# /mnt/backups is a folder here, and a backup goes on in the background. There is no bucket: what goes there is only
# asked for its flags.
verified() { ls backups/*/checks/*.verified; }
encrypted() { ls backups/*/full/*.age; }

trivet() {
  set -- "${@//"/mnt/backups"/"$PWD/backups"}"
  case "$*" in
    "backup run "*s3://*) command trivet "$@" --help >flags.out ;;
    "backup run "*)
      [ -z "$archiver" ] || { kill "$archiver"; wait "$archiver"; }
      TRIVET_EVERY=1s command trivet "$@" >>archiver.log 2>&1 &
      archiver=$!
      soon verified
      # The target is not empty, so only a new snapshot shows that this process has started, and handles SIGTERM.
      [[ $* != *--age-recipient* ]] || soon encrypted
      ;;
    "snapshot restore "* | "restore --from $PWD/backups") command trivet "$@" --yes ;; # the reader confirms
    *) command trivet "$@" ;;
  esac
}

back_up_production_and_start_staging() {
  kill "$archiver"
  wait "$archiver"
  rm -rf backups
  trivet put orders/1 paid
  trivet put sessions/ann cart
  trivet queue enqueue 'my mail' ready
  trivet queue enqueue payments delayed --delay 1h
  trivet backup --to /mnt/backups
  trivet delete orders/1 # the same members stand in for staging
}

check_staging() {
  [ "$(trivet get orders/1)" = paid ] && [ "$(trivet list sessions/ --count)" = 0 ] && [ "$(trivet list queues/ --count)" = 0 ] || exit 1
}
