# shellcheck shell=bash
# Starts PostgreSQL and Redis on Unix sockets, with the data that docs/migrate.md moves. The functions at the end are
# the service's writes between its steps.
PGHOST=$(mktemp -d)
export PGHOST PGUSER=postgres PGDATABASE=postgres PGPORT=5432 PGCLIENTENCODING=UTF8
unset PGHOSTADDR PGSERVICE
for directory in /usr/lib/postgresql/*/bin; do PATH=$PATH:$directory; done
unprivileged=()
if [ "$UID" = 0 ]; then # PostgreSQL does not run as root
  chown 65534 "$PGHOST"
  unprivileged=(setpriv --reuid 65534 --regid 65534 --clear-groups)
fi
env -C / "${unprivileged[@]}" initdb -D "$PGHOST/data" -U postgres -A trust -E UTF8 --no-locale --no-sync
env -C / "${unprivileged[@]}" postgres -D "$PGHOST/data" -k "$PGHOST" -h '' -F &
postgres=$!
end_postgres() {
  kill -QUIT "$postgres"
  wait "$postgres"
  rm -rf "$PGHOST"
}
trap 'trap - EXIT ERR; set +e; end_postgres; end_all' EXIT

redis-server --port 0 --unixsocket "$PGHOST/redis" --save '' &
redis-cli() { command redis-cli -s "$PGHOST/redis" "$@"; }
export -f redis-cli
soon psql -Xc 'SELECT 1'
soon redis-cli -e PING

psql -Xc "CREATE TABLE users (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, email text UNIQUE DEFERRABLE, joined timestamp, settings jsonb);
  INSERT INTO users (email, joined, settings)
  SELECT i || '@example.com', timestamp '2026-01-01 12:00' + i * interval '1 day', jsonb_build_object('name', e'é\"\n', 'credit', i / 8.0)
  FROM generate_series(1, 2000) i"
{
  seq -f 'SET shop:counter:%g 41' 1196
  echo 'SET shop:binary "\x80\x04\x00\xff" EX 3600'
  echo 'SET "shop:two\nlines" "caf\xc3\xa9\n"'
  echo 'SET shop:empty ""'
  echo 'HSET shop:ann visits 7 zip 01067'
  echo 'LPUSH jobs 1'
} | redis-cli >/dev/null

write_after_the_copy() {
  psql -Xc "DELETE FROM users WHERE id BETWEEN 101 AND 150;
    INSERT INTO users (email) VALUES ('101@example.com'), ('new@example.com');
    UPDATE users SET email = (2001 - id) || '@example.com' WHERE id IN (1, 2000)"
  redis-cli -e DEL shop:counter:1
  redis-cli -e HINCRBY shop:ann visits 1
  redis-cli -e EXPIRE shop:binary 7200
}

write_after_catching_up() {
  psql -Xc "UPDATE users SET settings = '[]' WHERE id = 3"
  redis-cli -e INCR shop:counter:new
}

check_the_redis_keys() {
  [ "$(trivet get shop:binary --json | jq -c '[.value64, .lease > 0]')" = '["gAQA/w==",true]' ]
  [ "$(trivet get $'shop:two\nlines')" = café ]
  [ "$(trivet get shop:ann | jq -cS .)" = '{"visits":8,"zip":"01067"}' ]
  [ "$(trivet add shop:counter:2 1)" = 42 ]
  redis-cli -e SET late x PXAT 4102444800900
  [ "$(bash export-redis late | jq -r .trivet_expires_at)" = 2100-01-01T00:00:00Z ]
  redis-cli <<<'HSET binary field "\xff"'
  for unsupported in jobs binary; do
    if bash export-redis $unsupported; then return 1; fi
  done
}

write_after_the_switch() {
  [ "$(trivet add ids/users 1)" = 2003 ]
  trivet delete users/4
  trivet put users/2003 '{"id":2003,"email":"4@example.com","joined":"2026-07-01T10:00:00Z","settings":"a\n\\.\nb"}'
  trivet patch users/5 '{"email":"changed@example.com"}'
  trivet patch users/6 '{"email":"5@example.com"}'
  trivet patch users/5 '{"email":"6@example.com"}'
}
