package orders

import (
	"context"
	"math/rand/v2"
	"os"
	"strconv"

	"github.com/jackc/pgx/v5"
)

// Postgres keeps the orders in a jsonb column, and uses prepared statements.
type Postgres struct{ URL string }

func (p Postgres) with(ctx context.Context, use func(*pgx.Conn) error) error {
	conn, err := pgx.Connect(ctx, p.URL)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	return use(conn)
}

func (p Postgres) exec(ctx context.Context, sql string) error {
	return p.with(ctx, func(conn *pgx.Conn) error {
		_, err := conn.Exec(ctx, sql)
		return err
	})
}

func (p Postgres) CreateSchema(ctx context.Context) error {
	return p.exec(ctx, `CREATE TABLE orders (id int GENERATED ALWAYS AS ((doc->>'id')::int) STORED PRIMARY KEY, doc jsonb);
		CREATE UNIQUE INDEX ON orders ((doc->>'ref'));
		CREATE INDEX ON orders ((doc->>'customer'), (doc->>'created'))`)
}

func (p Postgres) Import(ctx context.Context, path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	return p.with(ctx, func(conn *pgx.Conn) error {
		_, err := conn.PgConn().CopyFrom(ctx, file, "COPY orders (doc) FROM STDIN")
		return err
	})
}

func (p Postgres) Prepare(ctx context.Context) (n int, err error) {
	if err = p.exec(ctx, "VACUUM ANALYZE orders"); err == nil {
		err = p.with(ctx, func(conn *pgx.Conn) error { return conn.QueryRow(ctx, "SELECT count(*) FROM orders").Scan(&n) })
	}
	return n, err
}

func (p Postgres) BuildIndex(ctx context.Context) error {
	return p.exec(ctx, `CREATE INDEX CONCURRENTLY ON orders ((doc->>'status'), (doc->>'created'))`)
}

func (p Postgres) Background(ctx context.Context) (b Background, err error) {
	err = p.with(ctx, func(conn *pgx.Conn) error {
		var version int
		if err := conn.QueryRow(ctx, "SELECT current_setting('server_version_num')::int").Scan(&version); err != nil {
			return err
		}
		checkpoints := "checkpoints_timed + checkpoints_req FROM pg_stat_bgwriter"
		if version >= 170000 {
			checkpoints = "num_timed + num_requested FROM pg_stat_checkpointer"
		}
		return conn.QueryRow(ctx, "SELECT pg_stat_get_autovacuum_count('orders'::regclass), "+checkpoints).Scan(&b.Collections, &b.Snapshots)
	})
	return b, err
}

func (p Postgres) Connect(ctx context.Context) (Conn, error) {
	conn, err := pgx.Connect(ctx, p.URL)
	return pgConn{conn}, err
}

type pgConn struct{ conn *pgx.Conn }

func (c pgConn) exec(ctx context.Context, sql string, args ...any) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	tag, err := c.conn.Exec(context.Background(), sql, args...) // watching a context costs CPU that httpConn does not spend
	if err == nil && tag.RowsAffected() == 0 {
		return errNotFound
	}
	return err
}

func (c pgConn) Get(ctx context.Context, id int) error {
	return c.exec(ctx, "SELECT doc FROM orders WHERE id = $1", id)
}

func (c pgConn) Patch(ctx context.Context, id int) error {
	return c.exec(ctx, "UPDATE orders SET doc = doc || $2::jsonb WHERE id = $1", id, newPatch())
}

func newPatch() string { return `{"cents":` + strconv.Itoa(rand.IntN(99999)) + "}" }

var newestOrders = "SELECT id, doc FROM orders WHERE doc->>'customer' = $1 ORDER BY doc->>'created' DESC LIMIT " + strconv.Itoa(pageSize)

func (c pgConn) Query(ctx context.Context, customer int) error {
	return c.exec(ctx, newestOrders, "c"+strconv.Itoa(customer))
}

func (c pgConn) Close() { c.conn.Close(context.Background()) }
