package conformance

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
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
			r.proxy.end(on)
		}
		return plain(r.proxy.count(on)), c.Method == "end" || c.Method == "count", nil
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
		result, err = r.proxy.add(c.Args[0].(object))
	case "http":
		result, err = r.http(c.Args[0].(string), c.Args[1].(string), c.Args[2:]...)
	case "fill":
		err = r.fill(c.Args[0].(string), integer(c.Args[1]))
	case "open":
		result, err = r.open(c.Options)
	default:
		return nil, false, nil
	}
	return result, true, err
}

// open returns a client that is closed with the rule.
func (r *run) open(options object) (any, error) {
	handle, err := r.driver.do(r.ctx, call{Method: "open", Args: []any{r.proxy.URL}, Options: merged(object{"timeout": plain(patience.Seconds())}, options)})
	if err == nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.opened = append(r.opened, handle)
	}
	return handle, err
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
