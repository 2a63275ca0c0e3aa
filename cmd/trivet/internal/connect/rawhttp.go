package connect

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"trivet/client"
	"trivet/internal/apijson"
	"trivet/internal/dial"
	"trivet/internal/trivetpb"
	"trivet/internal/units"
)

// This file sends single attempts to a specific member. For failover and retries, use Flags.Send.

// Dialer is shared by the whole process, so that a retry with a new RawClient reuses the DNS lookup of the
// previous attempt.
var Dialer = dial.New(context.Background())

// RawClient sends individual HTTP or HTTPS requests to members, without failover.
type RawClient struct {
	HTTP *http.Client
	by   Credentials
	// ContentType is the media type of request bodies. Empty means JSON.
	ContentType string
}

func NewRawClient(by Credentials) *RawClient {
	return &RawClient{by: by, HTTP: &http.Client{
		// The transport ignores proxy variables, because the members are usually on this machine or near it. It
		// reuses no connections: on a reused one, a write error would not show whether the request was sent.
		Transport: &http.Transport{DialContext: Dialer.DialContext, DisableKeepAlives: true, TLSClientConfig: by.TLS},
		CheckRedirect: func(*http.Request, []*http.Request) error {
			return errors.New("unexpected redirect")
		},
	}}
}

// maxResponseBytes limits the size of a response body. It exceeds the largest transaction result.
const maxResponseBytes = 128 << 20

// ErrNoResponse means that a request timed out.
var ErrNoResponse = errors.New("no response")

// Do sends a request and returns the response body. Permanent connection errors are of type *Unusable.
func (c *RawClient) Do(ctx context.Context, method, target string, body []byte) (status int, response []byte, err error) {
	resp, err := c.open(ctx, method, target, body)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	response, err = io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes+1))
	if err == nil && len(response) > maxResponseBytes {
		err = fmt.Errorf("response exceeds %v", units.Size(maxResponseBytes))
	}
	return resp.StatusCode, response, err
}

// open sends a request. The caller must close the response body.
func (c *RawClient) open(ctx context.Context, method, target string, body []byte) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if len(body) > 0 {
		req.Header.Set("Content-Type", cmp.Or(c.ContentType, "application/json"))
	}
	if c.by.SendsToken(target) {
		req.Header.Set("Authorization", "Bearer "+c.by.CurrentToken())
	}
	resp, err := c.HTTP.Do(req)
	if err != nil {
		// Strip the URL, which callers add themselves.
		if whole := (*url.Error)(nil); errors.As(err, &whole) {
			err = whole.Err
		}
		if errors.Is(err, context.DeadlineExceeded) {
			if host := req.URL.Hostname(); Dialer.Resolving(host) {
				return nil, fmt.Errorf("lookup %s: %w from the name server", host, ErrNoResponse)
			}
			return nil, ErrNoResponse
		}
		return nil, wrapIfUnusable(req.URL, err)
	}
	if resp.StatusCode == http.StatusUpgradeRequired && req.URL.Scheme == "http" {
		// The member rejected plain HTTP without acting on it, and serves HTTPS on the same port.
		secure := *req.URL
		secure.Scheme = "https"
		if secure.Port() == "" {
			secure.Host += ":80"
		}
		resp.Body.Close()
		return c.open(ctx, method, secure.String(), body)
	}
	return resp, nil
}

// Problem is the JSON body of an error response of the HTTP API.
type Problem struct {
	Code      string `json:"code"`
	Subcode   string `json:"subcode"`
	Title     string `json:"title"`
	Detail    string `json:"detail"`
	Outcome   string `json:"outcome"`
	Retryable bool   `json:"retryable"`
}

func (p *Problem) Error() string { return p.Code + ": " + p.Detail }

// NodeStatus is a member's status as the CLI prints it.
type NodeStatus struct {
	apijson.Status
	Failed string `json:"failed"` // replaces Status.Failed, which is omitted when empty
}

// statusAndReadiness combines a member's responses to /v1/status and /readyz.
type statusAndReadiness struct {
	NodeStatus
	apijson.Readiness
}

// Ask returns a member's status and readiness. The readiness reasons may be set despite an error: /readyz needs
// no token, whereas /v1/status fails if a member without a leader cannot verify the token.
func (c *RawClient) Ask(ctx context.Context, endpoint string) (statusAndReadiness, error) {
	var a statusAndReadiness
	err := c.GetJSON(ctx, endpoint+"/readyz", &a.Readiness, http.StatusOK, http.StatusServiceUnavailable)
	if err == nil {
		err = c.GetJSON(ctx, endpoint+"/v1/status", &a.NodeStatus, http.StatusOK)
	}
	return a, err
}

// Certificate returns the certificate of an endpoint, or nil if the request fails or the endpoint does not use
// TLS.
func (c *RawClient) Certificate(ctx context.Context, endpoint string) *x509.Certificate {
	resp, err := c.open(ctx, http.MethodGet, endpoint+"/livez", nil)
	if err != nil {
		return nil
	}
	defer resp.Body.Close()
	if resp.TLS == nil {
		return nil
	}
	return resp.TLS.PeerCertificates[0]
}

// GetJSON fetches and decodes a document. Any status other than those listed is an error.
func (c *RawClient) GetJSON(ctx context.Context, target string, into any, statuses ...int) error {
	status, response, err := c.Do(ctx, http.MethodGet, target, nil)
	if err != nil {
		return err
	}
	for _, s := range statuses {
		if s == status {
			if err := apijson.Unmarshal(response, into); err != nil {
				return fmt.Errorf("not a Trivet response: %w", err)
			}
			return nil
		}
	}
	var p Problem
	if json.Unmarshal(response, &p) == nil && p.Code != "" {
		return &p
	}
	if status == http.StatusNotFound {
		return errors.New("not a Trivet response: status 404; is this the port of --api?")
	}
	return fmt.Errorf("not a Trivet response: status %d", status)
}

// MinBackoff and MaxBackoff are the short and long delays from which retry and polling loops derive their
// pauses.
const (
	MinBackoff = 20 * time.Millisecond
	MaxBackoff = 500 * time.Millisecond
)

// ResponseTimeout is the timeout for brief probes, such as a check that a member responds.
const ResponseTimeout = time.Second

// maxServerTimeout is the largest ?timeout= that a member accepts.
const maxServerTimeout = 60 * time.Second

// SendOnce makes one attempt against one member. Joining uses it because each endpoint needs its own
// TLS configuration. It ignores the request's idempotency fields.
func (c *RawClient) SendOnce(ctx context.Context, endpoint string, r client.JSONRequest, timeout time.Duration) ([]byte, *client.Error) {
	q := url.Values{"timeout": {min(timeout, maxServerTimeout).Truncate(time.Millisecond).String()}}
	maps.Copy(q, r.Query)
	status, response, err := c.Do(ctx, r.Method, strings.TrimRight(endpoint, "/")+r.Path+"?"+q.Encode(), r.Body)
	if err != nil {
		e := &client.Error{Code: "unavailable", Detail: err.Error(), Node: endpoint, Outcome: client.Unknown, Retryable: true}
		// Connections are never reused, so a dial error proves that the request was not sent.
		if op := (*net.OpError)(nil); errors.As(err, &op) && op.Op == "dial" {
			e.Outcome = client.NotApplied
		}
		if final := (*Unusable)(nil); errors.As(err, &final) {
			e.Outcome, e.Retryable = client.NotApplied, false
		}
		return nil, e
	}
	if status == http.StatusOK || status == http.StatusCreated {
		return response, nil
	}
	var p Problem
	if json.Unmarshal(response, &p) != nil || p.Code == "" {
		return nil, &client.Error{Code: "bad_response", Status: status, Node: endpoint,
			Detail: fmt.Sprintf("not a Trivet response: status %d", status), Outcome: client.Unknown}
	}
	e := &client.Error{Code: p.Code, Subcode: p.Subcode, Status: status, Detail: p.Detail, Node: endpoint, Retryable: p.Retryable}
	if p.Outcome == "not_applied" {
		e.Outcome = client.NotApplied
	}
	if e.Detail == "" {
		if code, ok := trivetpb.CodeByName(p.Code); ok {
			e.Detail = code.Info().Title
		}
	}
	return nil, e
}
