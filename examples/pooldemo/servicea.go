package main

import (
	"context"
	"crypto/rand"
	"io"
	"net"
	"net/http"
	"strings"

	"trivet/client"
)

// startServiceA starts a service that calls the pool directly, without HAProxy, and returns its URL.
func startServiceA(ctx context.Context, endpoints []string) (url string, stop func(), _ error) {
	c, err := client.Open(ctx, client.Config{Endpoints: endpoints})
	if err != nil {
		return "", nil, err
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		c.Close()
		return "", nil, err
	}
	transport := c.Pool(poolName).Transport(client.TransportOptions{
		Key: func(r *http.Request) string { return strings.Split(r.URL.Path, "/")[2] }, // /carts/KEY/…
	})
	carts := &http.Client{Transport: transport}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /carts/{cart}/items/{item}", func(w http.ResponseWriter, r *http.Request) {
		call, err := http.NewRequestWithContext(r.Context(), http.MethodPost, "http://carts"+r.URL.RequestURI(), nil)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		call.Header.Set("Idempotency-Key", rand.Text()) // this allows a retry if the instance dies
		resp, err := carts.Do(call)
		if err != nil {
			http.Error(w, "service A: "+err.Error(), http.StatusBadGateway)
			return
		}
		defer resp.Body.Close()
		w.WriteHeader(resp.StatusCode)
		io.Copy(w, resp.Body)
	})
	server := &http.Server{Handler: mux}
	go server.Serve(l)
	return "http://" + l.Addr().String(), func() {
		server.Close()
		transport.Close()
		c.Close()
	}, nil
}
