package conformance

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// background is a call that runs beside the following steps.
type background struct {
	cancel func()
	done   chan struct{}
	result any
	err    error
}

// builtin runs a call that is not a client's. It reports whether there is such a call.
func (r *run) builtin(c call) (result any, found bool, err error) {
	switch on := c.On.(type) {
	case *fault:
		if c.Method == "end" {
			on.proxy.end(on)
		}
		return plain(on.proxy.count(on)), c.Method == "end" || c.Method == "count", nil
	case *proxy:
		switch c.Method {
		case "url":
			return on.URL, true, nil
		case "address":
			return on.Listener.Addr().String(), true, nil
		case "lead_to":
			on.leadTo(c.Args[0].(string))
			return nil, true, nil
		}
	case *background:
		if c.Method == "cancel" {
			on.cancel()
			return nil, true, nil
		}
		<-on.done
		return on.result, c.Method == "wait", on.err
	}
	switch c.Method {
	case "value":
		return c.Args[0], true, nil
	case "note", "notes":
		r.mu.Lock()
		defer r.mu.Unlock()
		r.notes = append(r.notes, c.Args...)
		return append([]any{}, r.notes...), true, nil
	case "proxy":
		on, _ := c.On.(*proxy)
		result, err = cmp.Or(on, r.proxy).add(c.Args[0].(object))
	case "http":
		result, err = r.http(c.Args[0].(string), c.Args[1].(string), c.Args[2:]...)
	case "fill":
		err = r.fill(c.Args[0].(string), integer(c.Args[1]))
	case "open":
		result, err = r.open(c.Args, c.Options)
	case "endpoint":
		p := startProxy(r.ctx, c.Args[0].(string))
		r.mu.Lock()
		defer r.mu.Unlock()
		result, r.proxies = p, append(r.proxies, p)
	case "recover":
		err = r.recover()
	default:
		return nil, false, nil
	}
	return result, true, err
}

// open returns a client that is closed with the rule. An endpoint is a proxy or a text, and the default is the rule's proxy.
func (r *run) open(endpoints []any, options object) (any, error) {
	var urls []string
	for _, endpoint := range endpoints {
		if p, ok := endpoint.(*proxy); ok {
			endpoint = p.URL
		}
		urls = append(urls, endpoint.(string))
	}
	list := cmp.Or(strings.Join(urls, ","), r.proxy.URL)
	handle, err := r.driver.do(r.ctx, call{Method: "open", Args: []any{list}, Options: merged(object{"timeout": plain(patience.Seconds())}, options)})
	if err != nil && r.client == "go" { // Open fails only for an invalid Config, with an error that has no code
		return nil, &failure{Code: "bad_request", Outcome: "not_applied", Message: err.Error()}
	}
	if err == nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.opened = append(r.opened, handle)
	}
	return handle, err
}

// recover replaces the rule's own cluster with a successor, as an operator does who has lost a quorum.
func (r *run) recover() error {
	m := r.own.Members()[0]
	m.Kill()
	peers := filepath.Join(r.own.Dir(), "peers")
	if err := os.WriteFile(peers, []byte(m.ID+"="+m.Advertised), 0o600); err != nil {
		return err
	}
	if output, err := exec.CommandContext(r.ctx, m.Binary, "recover", "--data", m.Data, "--peers", peers, "--yes").CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, output)
	}
	m.Bootstrap = nil
	if err := m.Start(r.ctx); err != nil {
		return err
	}
	return m.AwaitReady(r.ctx)
}

// http sends a request straight to the member, with an optional JSON body.
func (r *run) http(method, path string, body ...any) (result any, _ error) {
	var content []byte
	if len(body) > 0 {
		content = encode(body[0])
	}
	request, err := http.NewRequestWithContext(r.ctx, method, r.member+path, bytes.NewReader(content))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if content, err = io.ReadAll(response.Body); err != nil {
		return nil, err
	}
	if err := decode(content, &result); err != nil || response.StatusCode < http.StatusBadRequest {
		return result, err
	}
	problem := result.(object)
	return nil, &failure{fmt.Sprint(problem["code"]), fmt.Sprint(problem["outcome"]), string(content), problem}
}

// fill stores the documents {"n": 0} to {"n": count-1} under a prefix, in that order.
func (r *run) fill(prefix string, count int) error {
	var puts []object
	for n := range count {
		puts = append(puts, object{"op": "put", "key": fmt.Sprintf("%s+%04d", prefix, n), "json": object{"n": n}})
	}
	for part := range slices.Chunk(puts, 500) {
		if _, err := r.http("POST", "/v1/txn", object{"then": part}); err != nil {
			return err
		}
	}
	return nil
}

func decodeStrictly(value, into any) error {
	decoder := json.NewDecoder(bytes.NewReader(encode(value)))
	decoder.DisallowUnknownFields()
	decoder.UseNumber()
	return decoder.Decode(into)
}
