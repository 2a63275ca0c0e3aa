package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"log"
	"net/http"
	"regexp"
	"strings"

	"trivet/client"
)

var (
	errInvalid     = errors.New("invalid request")
	errNotLoggedIn = errors.New("not logged in")
	errRateLimited = errors.New("too many requests")

	validID    = regexp.MustCompile(`^[\w-]{1,64}$`).MatchString
	validEmail = regexp.MustCompile(`^[^@\s]{1,64}@[^@\s]{1,128}$`).MatchString
)

// refusals maps errors to responses. Any other error is a 503, after which the caller may retry.
var refusals = []struct {
	err     error
	status  int
	message string
}{
	{errInvalid, 400, "invalid request"},
	{client.ErrBadRequest, 400, "invalid request"},
	{errNotLoggedIn, 401, "not logged in"},
	{client.ErrNotFound, 404, "no such item"},
	{client.ErrNotUnique, 409, "the e-mail address is taken"},
	{client.ErrOutOfBounds, 409, "out of stock"},
	{errRateLimited, 429, "too many requests"},
}

func (s *shop) routes() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("POST /users", handler(func(r *http.Request) (int, any, error) {
		var u user
		if !decode(r, &u) || !validEmail(u.Email) {
			return 0, nil, errInvalid
		}
		id, err := s.signUp(r.Context(), u.Email)
		return 201, map[string]string{"id": id}, err
	}))
	mux.Handle("POST /logins", handler(func(r *http.Request) (int, any, error) {
		var u user
		if !decode(r, &u) || !validEmail(u.Email) {
			return 0, nil, errInvalid
		}
		token, err := s.logIn(r.Context(), u.Email)
		return 201, map[string]string{"token": token}, err
	}))
	mux.Handle("POST /orders", s.loggedIn(func(r *http.Request, who login) (int, any, error) {
		var o order
		if !decode(r, &o) || !validID(o.ID) || !validID(o.Item) || o.Quantity < 1 || o.Quantity > 1000 {
			return 0, nil, errInvalid
		}
		placed, err := s.buy(r.Context(), who, o.ID, o.Item, o.Quantity)
		if !placed {
			return 200, map[string]string{"id": o.ID}, err
		}
		return 201, map[string]string{"id": o.ID}, err
	}))
	mux.Handle("GET /orders", s.loggedIn(func(r *http.Request, who login) (int, any, error) {
		orders, next, err := s.history(r.Context(), who, cmp.Or(r.FormValue("status"), "confirmed"), r.FormValue("after"))
		return 200, map[string]any{"orders": orders, "next": next}, err
	}))
	return mux
}

func (s *shop) loggedIn(next func(*http.Request, login) (int, any, error)) handler {
	return func(r *http.Request) (int, any, error) {
		token := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
		if !validID(token) {
			return 0, nil, errNotLoggedIn
		}
		who, err := s.admit(r.Context(), token)
		if err != nil {
			return 0, nil, err
		}
		return next(r, who)
	}
}

func decode(r *http.Request, into any) bool {
	return json.NewDecoder(io.LimitReader(r.Body, 4096)).Decode(into) == nil
}

// A handler returns a status and a JSON body, or an error.
type handler func(*http.Request) (status int, body any, err error)

func (h handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	status, body, err := h(r)
	if err != nil {
		status, body = refuse(err)
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(body)
}

func refuse(err error) (int, map[string]string) {
	for _, r := range refusals {
		if errors.Is(err, r.err) {
			return r.status, map[string]string{"error": r.message}
		}
	}
	log.Println(err)
	return 503, map[string]string{"error": "try again"}
}
