// Command webservice is the Go service of docs/web-services.md. It listens on 127.0.0.1:$PORT.
//
// It is a module of its own, so that Trivet does not depend on scs or OpenTelemetry.
package main

import (
	"context"
	"encoding/json"
	"log"
	"net/http"
	"os"

	"trivet/client"
)

func main() {
	ctx := context.Background()
	cfg, err := client.ConfigFromEnv()
	check(err)
	cfg = traced(cfg)
	c, err := client.Open(ctx, cfg)
	check(err)
	handler := sessions(c)
	cache(c)
	rateLimit(c)
	periodic(ctx, c)
	orders(ctx, c)
	transfers(c)
	handle("GET /ready", func(http.ResponseWriter, *http.Request) error { return nil })
	check(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), handler))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// handle adds a route that responds with 500 if f fails.
func handle(pattern string, f func(http.ResponseWriter, *http.Request) error) {
	http.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		if err := f(w, r); err != nil {
			log.Println(err)
			w.WriteHeader(http.StatusInternalServerError)
		}
	})
}

func respond[T any](w http.ResponseWriter, value T) error {
	w.Header().Set("Content-Type", "application/json")
	return json.NewEncoder(w).Encode(value)
}
