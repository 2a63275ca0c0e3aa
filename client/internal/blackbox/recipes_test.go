package blackbox

import (
	"context"
	"net"
	"net/http"
	"path"
	"time"

	"trivet/client"
)

// These are copies of the recipes in the client's examples that tests run in virtual time, because one package cannot
// import the tests of another. TestCopiesOfRecipesMatchTheExamples in package client compares them.

func Serve(ctx context.Context, c *client.Client, l net.Listener, in client.Instance, carts http.Handler) error {
	pool := c.Pool("carts")
	if _, err := pool.Create(ctx, client.PoolSettings{}); err != nil { // an existing pool is unchanged
		return err
	}
	member, err := pool.Join(ctx, in)
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	mux.Handle("/healthz", member.Healthz())
	mux.Handle("/", member.Route(carts, func(r *http.Request) string { return path.Base(r.URL.Path) }))
	server := &http.Server{Handler: mux}
	go server.Serve(l)

	select {
	case <-ctx.Done():
	case <-member.Context().Done(): // for example, another process has joined at this address
		_ = server.Close()
		return context.Cause(member.Context())
	}
	ctx = context.WithoutCancel(ctx)
	_ = member.Drain(ctx) // keep serving until traffic has moved away
	leaving, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	_ = server.Shutdown(leaving) // finish in-flight requests
	return member.Leave(leaving)
}

func Reindex(ctx context.Context, q *client.Queue, user string) (id string, err error) {
	return q.Enqueue(ctx, []byte(user), client.Unique(user), client.Group(user))
}
