package systems

import (
	"context"
	"fmt"
	"syscall"
	"time"
)

// CrashAndRestart stops PostgreSQL's primary or Trivet's leader without a checkpoint or snapshot, and
// returns how long it takes from its next start until it serves a current read.
func CrashAndRestart(ctx context.Context, cluster Cluster) (time.Duration, error) {
	switch c := cluster.(type) {
	case *trivetCluster:
		leader, err := c.Leader(ctx)
		if err != nil {
			return 0, err
		}
		return c.timeRestart(ctx, leader, syscall.SIGKILL, func(ctx context.Context) error {
			if err := c.ready(ctx, leader); err != nil {
				return err
			}
			_, err := c.members[leader].Get(ctx, "/v1/kv?limit=1")
			return err
		})
	case *pgCluster:
		elapsed, err := c.timeRestart(ctx, 0, syscall.SIGQUIT, func(ctx context.Context) error {
			pool, err := PostgresPool(ctx, c.Endpoints()[0], 1)
			if err == nil {
				pool.Close()
			}
			return err
		})
		if err != nil {
			return 0, err
		}
		return elapsed, c.await(ctx, 0, func(ctx context.Context) error { return c.replicating(ctx, len(c.api)-1) })
	}
	return 0, fmt.Errorf("cannot restart a %T", cluster)
}

func (s *servers) timeRestart(ctx context.Context, i int, crash syscall.Signal, serves func(context.Context) error) (_ time.Duration, err error) {
	if err := s.stop(i, crash); err != nil {
		return 0, err
	}
	start := time.Now()
	if err = s.members[i].Spawn(); err == nil {
		err = s.await(ctx, i, serves)
	}
	return time.Since(start), err
}
