package main

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"time"

	"trivet/client"
)

// pooled is the service as an instance of a pool: each cart is the business of one instance.
type pooled struct {
	name, address, id string
	linger            time.Duration
	member            *client.PoolMember
}

// join joins the pool, which it makes where there is none, and serves from then on. It waits
// until the cluster is there.
func (p *pooled) join(ctx context.Context, store *client.Client, s *service, log *slog.Logger) (http.Handler, error) {
	pool := store.Pool(p.name)
	for {
		_, err := pool.Create(ctx, client.PoolSettings{})
		if err == nil {
			p.member, err = pool.Join(ctx, client.Instance{Address: p.address, ID: p.id, Linger: max(p.linger, time.Nanosecond)})
		}
		if err == nil {
			break
		}
		if !errors.Is(err, client.ErrUnavailable) {
			return nil, err
		}
		log.Warn("the pool cannot be joined yet", "error", err)
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return nil, cmp.Or(context.Cause(ctx), err)
		}
	}
	log.Info("joined", "pool", p.name, "instance", p.member.ID())
	s.owned.instance = p.member.ID()
	go s.owned.keep(p.member)
	mux := http.NewServeMux()
	mux.Handle("GET /healthz", p.member.Healthz())
	mux.Handle("/", p.member.Route(s.handler(), cartOf))
	return mux, nil
}

// leave takes the instance out of the pool, once it has no request any more.
func (p *pooled) leave(ctx context.Context, log *slog.Logger) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	if err := p.member.Leave(ctx); err != nil {
		log.Warn("left the pool late", "error", err)
	}
}
