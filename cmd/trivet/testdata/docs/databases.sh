# shellcheck shell=bash
# Starts PostgreSQL and Redis on Unix sockets, with the data that docs/migrate.md moves. The functions at the end are
# the service's writes between its steps.
PGHOST=$(mktemp -d)
export PGHOST PGUSER=postgres PGDATABASE=postgres PGPORT=5432 PGCLIENTENCODING=UTF8
unset PGHOSTADDR PGSERVICE
for directory in /usr/lib/postgresql/*/bin; do PATH=$PATH:$directory; done
PATH=$(cd "$TESTDATA/../../../../deploy/redis" && pwd):$PATH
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

# The trigger also fires for an INSERT that turns into an UPDATE, and deleting a user deletes the user's invoices.
psql -X -v ON_ERROR_STOP=1 <<'END'
CREATE TABLE users (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, email text UNIQUE DEFERRABLE, joined timestamp, settings jsonb,
  biography text, portrait bytea, updated_at timestamptz DEFAULT '2020-01-01Z');
INSERT INTO users (email, joined, settings)
  SELECT i || '@example.com', timestamp '2026-01-01 12:00' + i * interval '1 day', jsonb_build_object('name', e'é"\n', 'credit', i / 8.0)
  FROM generate_series(1, 2000) i;
UPDATE users SET biography = repeat(e'é"\\.\t\n', 20000), portrait = decode(repeat('00ff0a5c', 25000), 'hex'), settings = 'null' WHERE id = 7;
CREATE TABLE invoices (user_id int REFERENCES users ON DELETE CASCADE);
INSERT INTO invoices SELECT id FROM users;
CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.updated_at = now(); RETURN NEW; END';
CREATE TRIGGER stamp BEFORE INSERT OR UPDATE ON users FOR EACH ROW EXECUTE FUNCTION stamp();
END
head -c 900000 /dev/urandom >large.bin
printf 'é"\\\n%.0s' {1..100000} >large.txt
redis-cli -e -x SET shop:large:binary <large.bin
redis-cli -e -x SET shop:large:text <large.txt
{
  seq -f 'SET shop:counter:%g 41' 1193
  echo 'SET shop:binary "\x80\x04\x00\xff" EX 3600'
  echo 'SET "shop:two\nlines" "caf\xc3\xa9\n"'
  echo 'SET shop:empty ""'
  echo 'HSET shop:ann visits 7 zip 01067'
  echo 'HSET shop:bob visits 12345678901234567890 name None'
  echo 'LPUSH jobs 1'
} | redis-cli >/dev/null

# refuse_partial_sources requires that the guide's exports fail when they can see only a part of the data.
refuse_partial_sources() {
  psql -Xc "CREATE ROLE service LOGIN; GRANT SELECT ON users TO service;
    ALTER TABLE users ENABLE ROW LEVEL SECURITY; CREATE POLICY few ON users USING (id < 9)"
  PGUSER=service refuses 'row-level security' export_users

  refuses 'select the database' trivet-export-redis 'shop:*' -- -n 99
  refuses 'log in' trivet-export-redis 'shop:*' -- -a unneeded
  redis-cli -e ACL SETUSER blind on '>secret' '~*' +@all -info
  refuses 'run INFO' trivet-export-redis 'shop:*' -- --user blind -a secret
  redis-cli -e SET distant 1 EX 1800000000000
  refuses '"distant" expires' trivet-export-redis distant
  (
    redis-cli() { command redis-cli -s "$PGHOST/redis" "$@" && command redis-cli -s "$PGHOST/redis" SWAPDB 1 2 >/dev/null; }
    refuses SWAPDB trivet-export-redis 'shop:*'
  )

  redis-server --port 0 --unixsocket "$PGHOST/replica" --save '' --replicaof 127.0.0.1 0 &
  soon redis-cli -s "$PGHOST/replica" -e PING
  refuses 'lost its primary' trivet-export-redis '*' -- -s "$PGHOST/replica"
  redis-cli -s "$PGHOST/replica" SHUTDOWN
}

# refuses TEXT COMMAND... requires that a command fails, and that its error contains a text.
refuses() {
  if "${@:2}" >/dev/null 2>refusal; then return 1; fi
  grep -F "$1" refusal
}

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
  trivet get shop:bob | grep -F '"visits":12345678901234567890'
  trivet get shop:large:binary | cmp - large.bin
  trivet get shop:large:text | cmp - large.txt
  redis-cli -e HSET shop:ann visits None
  if export_shop; then return 1; fi
}

write_after_the_switch() {
  [ "$(trivet add ids/users 1)" = 2003 ]
  trivet delete users/4
  trivet put users/2003 '{"id":2003,"email":"4@example.com","joined":"2026-07-01T10:00:00Z","settings":"a\n\\.\nb"}'
  trivet patch users/5 '{"email":"changed@example.com"}'
  trivet patch users/6 '{"email":"5@example.com"}'
  trivet patch users/5 '{"email":"6@example.com"}'
}

# go_back_wrongly runs the guide's script with a prefix that has no keys, and then with a document that has no ID.
go_back_wrongly() {
  local before
  sed -n '/^trivet export users/,/^END/p' "$TESTDATA/../../../../docs/migrate.md" >back.sh
  before=$(psql -XAtc 'TABLE users' -c 'TABLE invoices' | cksum)
  if sed 's|export users/|export user/|' back.sh | bash; then return 1; fi
  trivet put users/stray '{}'
  if bash back.sh; then return 1; fi
  trivet put users/stray '{"id":9999,"email":"a\u0000b"}'
  refuses 'unsupported Unicode escape' bash back.sh
  trivet delete users/stray
  [ "$(psql -XAtc 'TABLE users' -c 'TABLE invoices' | cksum)" = "$before" ]
}

# check_binary_values reads bytes that are text, that are not, and that have a NUL, with the reference's expression.
check_binary_values() {
  local expression
  expression=$(grep -o 'coalesce(decode[^`]*' "$TESTDATA/../../../../docs/reference/migration.md")
  printf '\10\7' | trivet put blobs/1
  printf '\10\310' | trivet put blobs/2
  printf '\0\5' | trivet put blobs/3
  [ "$(trivet export blobs/ | psql -XAtq -c 'CREATE TEMP TABLE raw (j jsonb)' -c "COPY raw FROM STDIN CSV QUOTE e'\x01' DELIMITER e'\x02'" \
    -c "SELECT encode($expression, 'hex') FROM raw" | xargs)" = '0807 08c8 0005' ]
}

# check_the_way_back requires that only the rows that changed in Trivet were written. It then copies the trigger's
# changes to Trivet, because the guide shows the comparison for a table without a trigger.
check_the_way_back() {
  local id
  check_binary_values
  psql -XAtc 'SELECT joined FROM users WHERE id = 2003' | grep 12:00
  [ "$(psql -XAtc 'SELECT count(*) FROM invoices')" = 1949 ]
  [ "$(psql -XAtc "SELECT settings = 'null' FROM users WHERE id = 7")" = t ]
  export_users
  [ "$({ load_users --compare || :; } | grep -v ^prefix | xargs)" = 'changed users/2003 changed users/5 changed users/6' ]
  for id in 2003 5 6; do
    grep "^{\"id\":$id," users.jsonl | trivet load - --merge --key 'users/{id}' --type joined=time --timezone Europe/Berlin
  done
}
