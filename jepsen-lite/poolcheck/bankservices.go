package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"trivet/client"
)

// Two services of the bank story are in this file, and have the same API. POST /accounts/ACCOUNT/deposits/ID adds 1 to the account, and
// responds with the new balance. In the same transaction, it counts how often the deposit ID was applied.
const (
	// goService joins its pool, and changes an account with client.UpdateOnce.
	goService = "go"
	// forwardingService runs under trivet pool run, and only forwards Idempotency-Key and Trivet-Owner.
	forwardingService = "forwarding"

	// holdHeader is "before ADDRESS" or "after ADDRESS". It makes that instance hold the request before or after its
	// commit, until the process receives SIGCONT.
	holdHeader = "Demo-Hold"
	// serviceTimeout lets a request that was held in a paused process still attempt its write.
	serviceTimeout = 2 * time.Minute
)

func accountKey(service, account string) string { return "bank/" + service + "/accounts/" + account }
func depositPrefix(service string) string       { return "bank/" + service + "/deposits/" }

// accountOf returns a request's routing key.
func accountOf(r *http.Request) string {
	_, rest, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	account, _, _ := strings.Cut(rest, "/")
	return account
}

// bankService is one instance of either service.
type bankService struct {
	address string
	config  client.Config
	held    sync.Map // the IDs of the deposits that have been held
}

// serveBank runs an instance until ctx is done.
func serveBank(ctx context.Context, service, address string) (err error) {
	s := &bankService{address: address}
	if s.config, err = client.ConfigFromEnv(); err != nil {
		return err
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	server := &http.Server{Handler: mux}
	defer server.Close()
	if service == forwardingService {
		mux.HandleFunc("/healthz", func(http.ResponseWriter, *http.Request) {})
		mux.Handle("/", s.handler(s.forward(&http.Client{Transport: &http.Transport{TLSClientConfig: s.config.TLS, MaxIdleConnsPerHost: 64}})))
		go server.Serve(l)
		<-ctx.Done()
		return nil
	}
	c, err := client.Open(ctx, s.config)
	if err != nil {
		return err
	}
	defer c.Close()
	member, err := c.Pool(service).Join(ctx, client.Instance{Address: address})
	if err != nil {
		return err
	}
	mux.Handle("/healthz", member.Healthz())
	mux.Handle("/", member.Route(s.handler(s.update(c)), accountOf))
	go server.Serve(l)
	<-ctx.Done()
	return member.Leave(context.WithoutCancel(ctx))
}

// depositFunc applies a deposit, and returns the response. It calls beforeCommit before it writes.
type depositFunc func(ctx context.Context, r *http.Request, beforeCommit func()) (status int, body string)

func (s *bankService) handler(deposit depositFunc) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /accounts/{account}/deposits/{id}", func(w http.ResponseWriter, r *http.Request) {
		// The write is attempted even if the caller or the ownership is gone, so that only its guard can stop it.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), serviceTimeout)
		defer cancel()
		status, body := deposit(ctx, r, func() { s.hold(r, "before", "") })
		s.hold(r, "after", body)
		if r.Header.Get(holdHeader) != "" {
			fmt.Println("finished", r.PathValue("id"), status)
		}
		w.WriteHeader(status)
		io.WriteString(w, body)
	})
	return mux
}

// hold blocks until SIGCONT, if the request asks for that at this point. It holds each deposit only once.
func (s *bankService) hold(r *http.Request, point, body string) {
	if r.Header.Get(holdHeader) != point+" "+s.address {
		return
	}
	if _, again := s.held.LoadOrStore(r.PathValue("id"), true); again {
		return
	}
	resumed := make(chan os.Signal, 1)
	signal.Notify(resumed, syscall.SIGCONT)
	defer signal.Stop(resumed)
	fmt.Printf("holding %s: %s\n", r.PathValue("id"), body)
	<-resumed
}

// account is the Go service's document. Its timestamp differs in every attempt.
type account struct {
	Balance int       `json:"balance"`
	Updated time.Time `json:"updated"`
}

func (s *bankService) update(c *client.Client) depositFunc {
	accounts := client.JSON[account](c, accountKey(goService, ""))
	return func(ctx context.Context, r *http.Request, beforeCommit func()) (int, string) {
		once := client.Once{Prefix: "bank/requests/", Key: r.Header.Get("Idempotency-Key"), Request: r.URL.Path}
		balance, err := client.UpdateOnce(ctx, c, once, func(tx *client.Tx) (int, error) {
			a, err := accounts.In(tx).Update(r.PathValue("account"), func(a *account, _ bool) error {
				a.Balance, a.Updated = a.Balance+1, time.Now()
				return nil
			})
			if err != nil {
				return 0, err
			}
			beforeCommit()
			return a.Balance, tx.Do(client.OpAdd(depositPrefix(goService)+r.PathValue("id"), 1))
		}, client.OwnershipOf(r.Context()).Guard())
		switch {
		case err == nil:
			return http.StatusOK, fmt.Sprint(balance)
		case errors.Is(err, client.ErrIdempotencyKeyReused):
			return http.StatusUnprocessableEntity, err.Error()
		case errors.Is(err, client.ErrGuardFailed):
			return http.StatusPreconditionFailed, err.Error()
		}
		return http.StatusServiceUnavailable, err.Error()
	}
}

func (s *bankService) forward(trivet *http.Client) depositFunc {
	return func(ctx context.Context, r *http.Request, beforeCommit func()) (status int, body string) {
		txn := fmt.Sprintf(`{"then":[{"op":"add","key":%q,"delta":1},{"op":"add","key":%q,"delta":1}]}`,
			accountKey(forwardingService, r.PathValue("account")), depositPrefix(forwardingService)+r.PathValue("id"))
		beforeCommit()
		for _, endpoint := range s.config.Endpoints {
			if status, body = s.post(ctx, trivet, endpoint+"/v1/txn", txn, r.Header); status < 500 {
				break
			}
		}
		var result struct{ Results []struct{ Value json.Number } }
		if status == http.StatusOK && json.Unmarshal([]byte(body), &result) == nil && len(result.Results) > 0 {
			return status, result.Results[0].Value.String()
		}
		return status, body
	}
}

// post sends a write to one member, with the two headers of the caller's request.
func (s *bankService) post(ctx context.Context, trivet *http.Client, url, body string, from http.Header) (int, string) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		return http.StatusInternalServerError, err.Error()
	}
	r.Header = http.Header{
		"Authorization":   {"Bearer " + s.config.Token},
		"Content-Type":    {"application/json"},
		"Idempotency-Key": from["Idempotency-Key"],
		"Trivet-Owner":    from["Trivet-Owner"],
	}
	return exchange(trivet, r)
}

// exchange returns the status and body of a response, or 502 and the error if there is none.
func exchange(c *http.Client, r *http.Request) (int, string) {
	resp, err := c.Do(r)
	if err != nil {
		return http.StatusBadGateway, err.Error()
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return http.StatusBadGateway, err.Error()
	}
	return resp.StatusCode, string(bytes.TrimSpace(body))
}
