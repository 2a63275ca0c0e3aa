package shop

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"trivet/bench/internal/systems"
)

const (
	schema = `
		CREATE TABLE items (id int PRIMARY KEY, name text, stock bigint CHECK (stock >= 0));
		CREATE TABLE orders (id bigint PRIMARY KEY, reference text UNIQUE, customer text, status text, created timestamptz, total int);
		CREATE INDEX ON orders (customer, status, created);
		CREATE TABLE jobs (queue text, id bigserial, payload text, attempts int DEFAULT 0, visible timestamptz DEFAULT now(), PRIMARY KEY (queue, id));
		INSERT INTO items VALUES (1, 'Atlas', %d)`
	insertOrder = `INSERT INTO orders VALUES ($1, $2, $3, $4, $5, $6)`
	// One statement holds the row lock for less time than a transaction of several round trips.
	purchase = `WITH o AS (` + insertOrder + `), j AS (INSERT INTO jobs (queue, payload) VALUES ('mail', $7))
		UPDATE items SET stock = stock - 1 WHERE id = 1`
	claimJob = `UPDATE jobs SET visible = now() + interval '30s', attempts = attempts + 1 WHERE queue = 'work' AND id =
		(SELECT id FROM jobs WHERE queue = 'work' AND visible <= now() ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED)
		RETURNING id, attempts, payload`
)

type postgresStore struct{ pools []*pgxpool.Pool }

func openPostgres(ctx context.Context, url string, clients, connections int) (store, error) {
	s := &postgresStore{}
	for range clients {
		pool, err := systems.PostgresPool(ctx, url, connections)
		if err != nil {
			s.close()
			return nil, err
		}
		s.pools = append(s.pools, pool)
	}
	if _, err := s.pools[0].Exec(ctx, fmt.Sprintf(schema, initialStock)); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *postgresStore) close() {
	for _, pool := range s.pools {
		pool.Close()
	}
}

func (o order) row() []any { return []any{o.ID, o.Reference, o.Customer, o.Status, o.Created, o.Total} }

func (s *postgresStore) preload(ctx context.Context, from, to int) error {
	pool := s.pools[0]
	_, err := pool.CopyFrom(ctx, pgx.Identifier{"orders"}, []string{"id", "reference", "customer", "status", "created", "total"},
		pgx.CopyFromSlice(to-from, func(i int) ([]any, error) { return preloadedOrder(from + i).row(), nil }))
	if err != nil {
		return err
	}
	if _, err := pool.Exec(ctx, `INSERT INTO jobs (queue, payload) SELECT 'work', $1 FROM generate_series(1, $2::int)`, jobPayload, to-from); err != nil {
		return err
	}
	_, err = pool.Exec(ctx, `VACUUM ANALYZE orders, jobs`)
	return err
}

func (s *postgresStore) purchase(ctx context.Context, caller int, o order) error {
	_, err := s.pools[caller%len(s.pools)].Exec(ctx, purchase, append(o.row(), jobPayload)...)
	return err
}

func (s *postgresStore) insert(ctx context.Context, caller int, o order) error {
	_, err := s.pools[caller%len(s.pools)].Exec(ctx, insertOrder, o.row()...)
	return err
}

func (s *postgresStore) query(ctx context.Context, caller int, customer string) (n int, err error) {
	rows, err := s.pools[caller%len(s.pools)].Query(ctx, `SELECT * FROM orders WHERE customer = $1 AND status = 'paid' ORDER BY created DESC LIMIT $2`, customer, pageSize)
	if err != nil {
		return 0, err
	}
	for rows.Next() {
		n++
	}
	return n, rows.Err()
}

func (s *postgresStore) job(ctx context.Context, caller int) error {
	pool := s.pools[caller%len(s.pools)]
	if _, err := pool.Exec(ctx, `INSERT INTO jobs (queue, payload) VALUES ('work', $1)`, jobPayload); err != nil {
		return err
	}
	var id, attempts int
	var payload string
	if err := pool.QueryRow(ctx, claimJob).Scan(&id, &attempts, &payload); err != nil {
		return err
	}
	tag, err := pool.Exec(ctx, `DELETE FROM jobs WHERE queue = 'work' AND id = $1 AND attempts = $2`, id, attempts)
	if err == nil && tag.RowsAffected() != 1 {
		return errors.New("the job was lost")
	}
	return err
}

func (s *postgresStore) backfill(ctx context.Context) error {
	_, err := s.pools[0].Exec(ctx, `CREATE INDEX CONCURRENTLY ON orders (total)`)
	return err
}

func (s *postgresStore) stock(ctx context.Context, caller int) (n int, err error) {
	err = s.pools[caller%len(s.pools)].QueryRow(ctx, `SELECT stock FROM items WHERE id = 1`).Scan(&n)
	return n, err
}
