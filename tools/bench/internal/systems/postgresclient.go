package systems

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgconn/ctxwatch"
	"github.com/jackc/pgx/v5/pgxpool"

	"trivet/bench/internal/load"
)

// PostgresPool returns a pool with all of its connections open. Statements are prepared on first use.
func PostgresPool(ctx context.Context, url string, connections int) (*pgxpool.Pool, error) {
	cfg, err := pgxpool.ParseConfig(url)
	if err != nil {
		return nil, err
	}
	cfg.MaxConns = int32(connections)
	// Every turn follows a pause, after which the pool would check each connection.
	cfg.ShouldPing = func(context.Context, pgxpool.ShouldPingParams) bool { return false }
	// A timeout would close the connection, and the next turn would pay for a new backend.
	cfg.ConnConfig.BuildContextWatcherHandler = func(c *pgconn.PgConn) ctxwatch.Handler {
		return &pgconn.DeadlineContextWatcherHandler{Conn: c.Conn(), DeadlineDelay: 5 * time.Second}
	}
	pool, err := pgxpool.NewWithConfig(ctx, cfg)
	if err != nil {
		return nil, err
	}
	if err := connect(ctx, pool, connections); err != nil {
		pool.Close()
		return nil, err
	}
	return pool, nil
}

func connect(ctx context.Context, pool *pgxpool.Pool, connections int) error {
	for range connections {
		conn, err := pool.Acquire(ctx)
		if err != nil {
			return err
		}
		defer conn.Release()
	}
	return nil
}

func (c *pgCluster) Load(ctx context.Context, keys, valueBytes int) error {
	conn, err := pgx.Connect(ctx, c.Endpoints()[0])
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	if _, err := conn.Exec(ctx, "CREATE TABLE kv (k text PRIMARY KEY, v bytea NOT NULL)"); err != nil {
		return err
	}
	rows := pgx.CopyFromSlice(keys, func(i int) ([]any, error) { return []any{load.Key(i), load.Value(valueBytes)}, nil })
	if _, err := conn.CopyFrom(ctx, pgx.Identifier{"kv"}, []string{"k", "v"}, rows); err != nil {
		return err
	}
	_, err = conn.Exec(ctx, "VACUUM ANALYZE kv")
	return err
}

func (c *pgCluster) Open(ctx context.Context, o Options) (Client, error) {
	pool, err := PostgresPool(ctx, c.url(c.address(o, 0)), o.Connections)
	return pgClient{pool}, err
}

type pgClient struct{ *pgxpool.Pool }

func (c pgClient) Put(ctx context.Context, key string, value []byte) error {
	_, err := c.Exec(ctx, "INSERT INTO kv VALUES ($1, $2) ON CONFLICT (k) DO UPDATE SET v = excluded.v", key, value)
	return err
}

func (c pgClient) Get(ctx context.Context, key string) (value []byte, err error) {
	err = c.QueryRow(ctx, "SELECT v FROM kv WHERE k = $1", key).Scan(&value)
	return value, err
}
