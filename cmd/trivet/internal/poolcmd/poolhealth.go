package poolcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/proc"
)

const (
	// defaultHealthPath and defaultHealthTimeout are shared by run and the HAProxy configuration, so that they agree
	// on what is healthy.
	defaultHealthPath    = "/healthz"
	defaultHealthTimeout = 5 * time.Second
)

// errBusy is a health check that got no response while the command was working through earlier requests.
var errBusy = errors.New("the health check is queued behind other requests")

// statusError is a health check that got a response other than 2xx.
type statusError struct {
	path   string
	status int
}

func (e statusError) Error() string { return fmt.Sprintf("GET %s: status %d", e.path, e.status) }

// checkHealth runs one health check.
func (r *poolRun) checkHealth(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, r.healthTimeout)
	defer cancel()
	busy := make(chan bool, 1)
	go func() { busy <- proc.AwaitQueueProgress(ctx, r.address, min(r.healthTimeout/10, queueSampleInterval)) }()
	check := r.checkPath
	if r.health == "" {
		check = r.checkResponds
	}
	err := check(ctx)
	_, responded := errors.AsType[statusError](err)
	cancel()
	if <-busy && err != nil && !responded && r.mayBeBusy() {
		r.aliveAt.Store(new(time.Now()))
		return errBusy
	}
	return err
}

// mayBeBusy reports whether other traffic still excuses a check without a response. Heartbeats on long-lived connections
// look like such traffic, so the excuse ends in time for a silent command to be removed after three times --hung.
func (r *poolRun) mayBeBusy() bool {
	last := r.respondedAt.Load()
	return last == nil || time.Since(*last) < 2*r.hung
}

// noteResponse records that the command has responded to a check.
func (r *poolRun) noteResponse() {
	r.respondedAt.Store(new(time.Now()))
	r.aliveAt.Store(r.respondedAt.Load())
}

// queueSampleInterval is how often the command's connections are inspected while a health check is pending.
const queueSampleInterval = 250 * time.Millisecond

// checkPath requires a 2xx response from --health.
func (r *poolRun) checkPath(ctx context.Context) error {
	status, err := r.get(ctx)
	if err != nil {
		return err
	}
	if status/100 != 2 {
		return statusError{r.health, status}
	}
	r.passedCheck.Store(true)
	return nil
}

// checkResponds is the check without --health, when the command may lack a health route or may not speak HTTP.
//
// It begins with a check that suits any protocol: it closes its side of a connection, and waits for the command to
// react. After the first reaction, it tries one HTTP request, and keeps using HTTP if that gets any response, because
// a server whose workers are all stuck may still close connections. Until the first reaction, silence is not a failure.
// With a --hung of 0, it sends no request.
func (r *poolRun) checkResponds(ctx context.Context) error {
	if r.speaksHTTP.Load() {
		return r.checkDefaultPath(ctx)
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", r.address)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	// Data, an orderly close and a reset are all reactions.
	_ = conn.(*net.TCPConn).CloseWrite()
	_, _ = conn.Read(make([]byte, 1))
	if err := ctx.Err(); err != nil {
		if r.passedCheck.Load() || errors.Is(err, context.Canceled) {
			return connect.ErrNoResponse
		}
		r.saidSilent.Do(func() {
			r.say("the command accepts connections, but a hang cannot be detected until it has responded to one")
		})
		return nil
	}
	conn.Close() // the command may serve one connection at a time
	r.noteResponse()
	if !r.passedCheck.Swap(true) && r.hung != 0 {
		r.speaksHTTP.Store(r.checkDefaultPath(ctx) == nil)
	}
	return nil
}

// checkDefaultPath passes any response, except for a 5xx once the path has returned 2xx, which shows that the command has
// such a route.
func (r *poolRun) checkDefaultPath(ctx context.Context) error {
	status, err := r.get(ctx)
	switch {
	case err != nil:
		return err
	case status/100 == 2:
		r.hasDefaultPath.Store(true)
	case status/100 == 5 && r.hasDefaultPath.Load():
		return statusError{defaultHealthPath, status}
	}
	return nil
}

// get requests the health check's path, and returns the status.
func (r *poolRun) get(ctx context.Context) (int, error) {
	raw := connect.NewRawClient(connect.Credentials{})
	// A redirect shows that the command is not hung.
	raw.HTTP.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	status, _, err := raw.Do(ctx, http.MethodGet, "http://"+r.address+cmp.Or(r.health, defaultHealthPath), nil)
	if err == nil {
		r.noteResponse()
	}
	return status, err
}

// checkName describes the health check in messages.
func (r *poolRun) checkName() string {
	if r.health == "" && !r.speaksHTTP.Load() {
		return "connections"
	}
	return "GET " + cmp.Or(r.health, defaultHealthPath)
}

// addressServes reports whether a process already serves at the command's address. It must be called before the
// command starts.
func (r *poolRun) addressServes(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, connect.ResponseTimeout)
	defer cancel()
	if r.health != "" {
		return r.checkHealth(ctx) == nil
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", r.address)
	if err == nil {
		conn.Close()
	}
	return err == nil
}
