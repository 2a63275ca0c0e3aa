package kube

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

const (
	requestTimeout = 10 * time.Second
	// convergeTimeout allows for informers, which back off for up to a minute.
	convergeTimeout = 4 * time.Minute
	retryInterval   = 200 * time.Millisecond
)

// object has the fields that the checks read from objects, lists and error statuses.
type object struct {
	Metadata struct {
		Name            string
		ResourceVersion int64 `json:",string"`
	}
	Data  struct{ State state }
	Items []object
	Code  int
}

// statusError is a response other than 2xx.
type statusError struct {
	code int
	body string
}

func (e statusError) Error() string { return fmt.Sprintf("status %d: %s", e.code, e.body) }

// open sends a request and returns the response body. A PATCH is a server-side apply.
func (c *ControlPlane) open(ctx context.Context, method, path, body string) (io.ReadCloser, error) {
	request, err := http.NewRequestWithContext(ctx, method, "https://"+c.address+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	if method == http.MethodPatch {
		request.Header.Set("Content-Type", "application/apply-patch+yaml")
		request.URL.RawQuery = "fieldManager=test"
	}
	response, err := c.client.Do(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode/100 != 2 {
		defer response.Body.Close()
		text, _ := io.ReadAll(io.LimitReader(response.Body, 2000)) // the status alone will do
		return nil, statusError{response.StatusCode, string(text)}
	}
	return response.Body, nil
}

// call sends a request, and decodes the response unless result is nil.
func (c *ControlPlane) call(ctx context.Context, method, path, body string, result *object) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	response, err := c.open(ctx, method, path, body)
	if err != nil {
		return err
	}
	defer response.Close()
	if result == nil {
		return nil
	}
	*result = object{}
	return json.NewDecoder(response).Decode(result)
}

// Eventually calls f until it succeeds, and returns its last error if that takes minutes.
func Eventually(ctx context.Context, f func() error) error {
	ctx, cancel := context.WithTimeout(ctx, convergeTimeout)
	defer cancel()
	for {
		if err := f(); err == nil || !pause(ctx, retryInterval) {
			return err
		}
	}
}

// pause waits, and reports whether ctx is still active.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
