package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"

	"trivet/client"
)

// The code of docs/pool-go.md. It is copied from here; a test compares the two.

// Serve serves as an instance of the pool carts until ctx ends, as signal.NotifyContext has it do
// with SIGTERM, or until the instance is replaced. The last part of a request's path is its key, and the key's owner serves it.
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

// AddItem returns a handler that adds the item in the request's body to a cart, once, and responds with the cart.
func AddItem(c *client.Client) http.Handler {
	carts := client.JSON[[]string](c, "carts/")
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		item, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 100))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		once := client.Once{Prefix: "requests/", Key: r.Header.Get("Idempotency-Key"), Request: r.URL.Path + " " + string(item)}
		cart, err := client.UpdateOnce(r.Context(), c, once, func(tx *client.Tx) ([]string, error) {
			return carts.In(tx).Update(path.Base(r.URL.Path), func(cart *[]string, _ bool) error {
				*cart = append(*cart, string(item))
				return nil
			})
		}, client.OwnershipOf(r.Context()).Guard())
		switch {
		case err == nil:
			fmt.Fprintln(w, cart)
		case errors.Is(err, client.ErrIdempotencyKeyReused):
			http.Error(w, err.Error(), http.StatusUnprocessableEntity)
		default: // the caller may retry with the same key
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
}

// CallCarts returns an HTTP client for the pool carts. Close it before the Trivet client.
func CallCarts(c *client.Client, zone string) (*http.Client, io.Closer) {
	transport := c.Pool("carts").Transport(client.TransportOptions{
		Zone: zone,
		Key:  func(r *http.Request) string { return path.Base(r.URL.Path) }, // optional
	})
	return &http.Client{Transport: transport}, transport
}

// Two instances; a request may come to either.
func Example_pool() {
	ctx, c, done := recipe()
	defer done()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var wg sync.WaitGroup
	var addresses []string
	for range 2 {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			fmt.Println(err)
			return
		}
		addresses = append(addresses, l.Addr().String())
		wg.Go(func() {
			// No balancer asks for its health, so it need not linger for that.
			in := client.Instance{Address: l.Addr().String(), Linger: -1}
			if err := Serve(ctx, c, l, in, AddItem(c)); err != nil {
				fmt.Println(err)
			}
		})
	}
	for i, name := range []string{"ann", "bob", "cat", "dan"} {
		req, _ := http.NewRequest(http.MethodPut, "http://"+addresses[i%2]+"/carts/"+name, strings.NewReader("apple"))
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			fmt.Println(err)
			continue
		}
		resp.Body.Close()
		fmt.Println(name, resp.Status)
	}
	carts, transport := CallCarts(c, "")
	if resp, err := carts.Post("http://carts/carts/eve", "text/plain", strings.NewReader("pear")); err == nil {
		resp.Body.Close()
		fmt.Println("eve", resp.Status)
	}
	transport.Close()
	http.DefaultClient.CloseIdleConnections()
	stop()
	wg.Wait()
	// Output:
	// ann 200 OK
	// bob 200 OK
	// cat 200 OK
	// dan 200 OK
	// eve 200 OK
}
