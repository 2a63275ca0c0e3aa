package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"trivet/bench/internal/load"
	"trivet/bench/internal/orders"
	"trivet/bench/internal/systems"
	"trivet/client"
)

// The scripts repeat these conditions. The count matches a thirtieth of the orders, and the patch a tenth.
var (
	paidAndCheap = client.Where("/status", "==", "paid").And("/cents", "<", 10000)
	cheap        = client.Where("/cents", "<", 10000)
)

const (
	queries  = 2000
	countSQL = `SELECT count(*) FROM orders WHERE doc->>'status' = 'paid' AND (doc->'cents')::int < 10000`
	patchSQL = `UPDATE orders SET doc = doc || jsonb_build_object('turn', $1::int) WHERE (doc->'cents')::int < 10000`
)

type whereBench struct {
	ctx              context.Context
	trivet, postgres systems.Cluster
	c                *client.Client
	conn             *pgx.Conn
}

func compareWhere(ctx context.Context, dir string) (err error) {
	b, program, file := whereBench{ctx: ctx}, systems.Trivet{Binary: *binary}, filepath.Join(dir, "orders.jsonl")
	if b.trivet, err = start(ctx, program, systems.Env{Dir: dir}, "trivet"); err != nil {
		return err
	}
	defer b.trivet.Close()
	if b.postgres, err = start(ctx, systems.Postgres{Standbys: 2, BuffersMB: 1024}, systems.Env{Dir: dir}, "postgres"); err != nil {
		return err
	}
	defer b.postgres.Close()
	if err := orders.WriteFile(file, *documents); err != nil {
		return err
	}
	for _, db := range []orders.Database{orders.Trivet{Program: program, Cluster: b.trivet.(systems.RaftCluster)}, orders.Postgres{URL: b.postgres.Endpoints()[0]}} {
		if err := errors.Join(db.CreateSchema(ctx), db.Import(ctx, file)); err != nil {
			return err
		}
		if _, err := db.Prepare(ctx); err != nil {
			return err
		}
	}
	if b.c, err = client.Open(ctx, client.Config{Endpoints: b.trivet.Endpoints(), Timeout: time.Minute}); err != nil {
		return err
	}
	defer b.c.Close()
	if b.conn, err = pgx.Connect(ctx, b.postgres.Endpoints()[0]); err != nil {
		return err
	}
	defer b.conn.Close(ctx)
	return errors.Join(load.Settle(b.trivet.PIDs), b.compare(), b.getsDuringScans())
}

func (b whereBench) compare() error {
	counts := max(1, 2_000_000 / *documents) // the CPU clock ticks every 10 ms
	customers := *documents / orders.PerCustomer
	fmt.Println("| Work | Client | Trivet, ms | Peer, ms | Ratio |\n| --- | --- | ---: | ---: | ---: |")
	for _, row := range []struct {
		name        string
		calls       int
		ours, peers func(client string) (float64, error)
	}{
		{"A query with where, against the positional one", queries,
			func(client string) (float64, error) { return b.work(client, "where", customers) },
			func(client string) (float64, error) { return b.work(client, "positional", customers) }},
		{"A filtered count, in CPU time", counts,
			func(client string) (float64, error) {
				return cpuSeconds(b.trivet, func() (float64, error) { return b.work(client, "count", counts) })
			},
			func(string) (float64, error) {
				return cpuSeconds(b.postgres, func() (float64, error) { return b.sql(counts, countSQL) })
			}},
		{"patch_all", 1,
			func(client string) (float64, error) { return b.work(client, "patch_all", rand.IntN(1e9)) },
			func(string) (float64, error) { return b.sql(1, patchSQL, rand.IntN(1e9)) }},
	} {
		for _, name := range clients {
			seconds, err := inTurns(func() (float64, error) { return row.ours(name) }, func() (float64, error) { return row.peers(name) })
			if err != nil {
				return err
			}
			ms := func(seconds []float64) float64 { return 1000 * median(seconds) / float64(row.calls) }
			fmt.Printf("| %s | %s | %.2f | %.2f | %s |\n", row.name, name, ms(seconds[0]), ms(seconds[1]), ratio(seconds[0], seconds[1]))
		}
	}
	return nil
}

func cpuSeconds(c systems.Cluster, work func() (float64, error)) (float64, error) {
	before, errBefore := load.CPUSeconds(c.PIDs)
	_, err := work()
	after, errAfter := load.CPUSeconds(c.PIDs)
	return after - before, errors.Join(errBefore, err, errAfter)
}

func timed(times int, call func() error) (float64, error) {
	began := time.Now()
	for range times {
		if err := call(); err != nil {
			return 0, err
		}
	}
	return time.Since(began).Seconds(), nil
}

func (b whereBench) sql(times int, statement string, args ...any) (float64, error) {
	return timed(times, func() error { _, err := b.conn.Exec(b.ctx, statement, args...); return err })
}

// work returns the seconds of a work. n is the number of customers or counts, or the value to patch.
func (b whereBench) work(name, work string, n int) (float64, error) {
	if name != "Go" {
		return script(b.ctx, name, b.trivet.Endpoints(), work, n)
	}
	switch work {
	case "count":
		return timed(n, b.count)
	case "patch_all":
		return timed(1, func() error {
			_, err := b.c.PatchAll(b.ctx, "orders/", fmt.Appendf(nil, `{"turn":%d}`, n), cheap)
			return err
		})
	}
	return timed(queries, func() error {
		customer := fmt.Sprint("c", rand.IntN(n))
		q := client.Query{Equal: []any{customer}, Start: "2026-03-01T00:00:00Z", Limit: 20}
		if work == "where" {
			q = client.Query{Where: client.Where("/customer", "==", customer).And("/created", ">=", q.Start), Limit: 20}
		}
		_, err := b.c.QueryPage(b.ctx, "customer", q)
		return err
	})
}

func (b whereBench) count() error {
	_, err := b.c.Count(b.ctx, client.Prefix("orders/"), paidAndCheap)
	return err
}

// getsDuringScans prints how long small calls take while eight callers count. A call that times out is an error.
func (b whereBench) getsDuringScans() error {
	small, err := client.Open(b.ctx, client.Config{Endpoints: b.trivet.Endpoints()})
	if err != nil {
		return err
	}
	defer small.Close()
	var group errgroup.Group
	end := time.Now().Add(10 * time.Second)
	for range 8 {
		group.Go(func() (err error) {
			for err == nil && time.Now().Before(end) {
				err = b.count()
			}
			return err
		})
	}
	var pairs []float64
	longest := 0.0
	for err == nil && time.Now().Before(end) {
		var seconds float64
		seconds, err = timed(1, func() error {
			_, errPut := small.Put(b.ctx, "small", []byte("v"))
			_, errGet := small.Get(b.ctx, "small")
			return errors.Join(errPut, errGet)
		})
		pairs, longest = append(pairs, seconds), max(longest, seconds)
	}
	if err := errors.Join(err, group.Wait()); err != nil {
		return err
	}
	fmt.Printf("During eight scans, a put and a get took %.1f ms together, and at most %.0f ms (%d times).\n", 1000*median(pairs), 1000*longest, len(pairs))
	return nil
}
