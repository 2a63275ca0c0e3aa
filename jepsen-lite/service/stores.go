package service

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"trivet/client"
)

// Value is what a Store puts.
const Value = `{"customer":"ann","item":"mug","count":3}`

// GoClient is a Store that uses the Go client.
type GoClient struct{ Client *client.Client }

func (s GoClient) Get(ctx context.Context, key string) error {
	_, err := s.Client.Get(ctx, key)
	return err
}

func (s GoClient) Put(ctx context.Context, key string) error {
	_, err := s.Client.Put(ctx, key, []byte(Value))
	return err
}

// HTTP is a Store that sends one plain request for each call, and does not retry.
type HTTP struct {
	Transport  http.RoundTripper
	URL, Token string
}

func (s HTTP) Get(ctx context.Context, key string) error { return s.do(ctx, http.MethodGet, key, "") }

func (s HTTP) Put(ctx context.Context, key string) error {
	return s.do(ctx, http.MethodPut, key, Value)
}

func (s HTTP) do(ctx context.Context, method, key, value string) error {
	req, err := http.NewRequestWithContext(ctx, method, s.URL+"/v1/kv/"+key, strings.NewReader(value))
	if err != nil {
		return err
	}
	if s.Token != "" {
		req.Header.Set("Authorization", "Bearer "+s.Token)
	}
	resp, err := s.Transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode >= 300 {
		return fmt.Errorf("%s: status %d: %.200q", method, resp.StatusCode, body)
	}
	return err
}
