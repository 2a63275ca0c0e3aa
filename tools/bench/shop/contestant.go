package main

import (
	"context"
	"fmt"
	"time"

	"trivet/bench/internal/load"
	"trivet/bench/internal/shop"
	"trivet/bench/internal/systems"
)

const clients, connectionsPerClient = 8, 8

// A contestant is a running system with its clients.
type contestant struct {
	name    string
	cluster systems.Cluster
	*shop.Shop
}

// An operation is one step of a closed loop.
type operation func(s *shop.Shop, ctx context.Context, caller int) error

// run repeats op in every caller until during returns, and adds the result to s.
func (c *contestant) run(ctx context.Context, s *load.Sample, op operation, callers int, pause time.Duration, during func() error) error {
	loop := load.Closed{Callers: callers, Pause: pause, Do: func(ctx context.Context, caller int) error { return op(c.Shop, ctx, caller) }}
	if err := loop.Run(ctx, s, during); err != nil {
		return fmt.Errorf("%s: %w", c.name, err)
	}
	return nil
}
