package main

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/alexedwards/scs/v2"

	"trivet/client"
	"trivet/client/scsstore"
)

var _ interface {
	scs.CtxStore
	scs.IterableStore
	scs.IterableCtxStore
} = (*scsstore.Store)(nil)

// sessions adds the routes for logins, and returns the handler of all routes.
func sessions(c *client.Client) http.Handler {
	// need: sessions
	sessions := scs.New()
	sessions.Store = scsstore.New(c, "sessions/")
	handle("POST /login/{user}", func(w http.ResponseWriter, r *http.Request) error {
		sessions.Put(r.Context(), "user", r.PathValue("user"))
		return sessions.RenewToken(r.Context())
	})
	handle("GET /me", func(w http.ResponseWriter, r *http.Request) error {
		if !sessions.Exists(r.Context(), "user") {
			w.WriteHeader(http.StatusUnauthorized)
		}
		return respond(w, sessions.GetString(r.Context(), "user"))
	})
	handle("POST /logout-all", func(w http.ResponseWriter, r *http.Request) error {
		user := sessions.GetString(r.Context(), "user")
		return sessions.Iterate(r.Context(), func(other context.Context) error {
			if sessions.GetString(other, "user") != user {
				return nil
			}
			return sessions.Destroy(other)
		})
	})
	// need: none
	handle("POST /logout", func(w http.ResponseWriter, r *http.Request) error { return sessions.Destroy(r.Context()) })
	// This request lasts until a test lets it change the session.
	handle("POST /slow", func(w http.ResponseWriter, r *http.Request) error {
		if _, err := c.Put(r.Context(), "orders/slow-started", []byte("{}")); err != nil {
			return err
		}
		for ; ; time.Sleep(50 * time.Millisecond) {
			if _, err := c.Get(r.Context(), "orders/slow-finish"); !errors.Is(err, client.ErrNotFound) {
				sessions.Put(r.Context(), "slow", true)
				return err
			}
		}
	})
	return sessions.LoadAndSave(http.DefaultServeMux)
}
