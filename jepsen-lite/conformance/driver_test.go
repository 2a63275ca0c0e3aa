package conformance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/jepsen-lite/cluster"
	"trivet/jepsen-lite/sdk"
)

var clients = []string{"go", "typescript", "python", "python-async"}

// driver makes the calls of one client. It is safe for concurrent use.
type driver interface {
	// do returns the call's result as plain JSON, or a *failure if the client has reported one. Any other error is a
	// fault of the rule or of the driver.
	do(ctx context.Context, c call) (any, error)
}

// call is a method call. Its names and units are those of the Python client.
type call struct {
	// On is the handle of a client, a transaction, a lock, a job or a watch. It is nil for "open".
	On      any    `json:"on"`
	Method  string `json:"method"`
	Args    []any  `json:"args"`
	Options object `json:"options"`

	// function, if set, follows the arguments. It gets the handle of a transaction or a job.
	function func(argument any) (any, *failure)
	// cancel, if set, is closed to cancel the call, or to stop a worker.
	cancel <-chan struct{}
}

// failure is a client's error. The code of another exception is its type, and that of a rule's own is "thrown".
type failure struct {
	Code    string `json:"code"`
	Outcome string `json:"outcome"`
	Message string `json:"message"`
	Problem object `json:"problem"`
}

func (f *failure) Error() string { return fmt.Sprintf("%s (%s): %.400s", f.Code, f.Outcome, f.Message) }

// thrown is the error of a function. The message "permanent" makes it one that ends a job's attempts.
func thrown(message string) *failure {
	return &failure{Code: "thrown", Outcome: "not_applied", Message: message}
}

func startDriver(t *testing.T, name string) driver {
	if name == "go" {
		return new(goDriver)
	}
	root, err := filepath.Abs("../..")
	require.NoError(t, err)
	language, mode, _ := strings.Cut(name, "-")
	cmd := sdk.Script(root, sdk.Language(language), "conformance", nil)
	cmd.Args, cmd.Stderr = append(cmd.Args, mode), os.Stderr
	input, err1 := cmd.StdinPipe()
	output, err2 := cmd.StdoutPipe()
	require.NoError(t, errors.Join(err1, err2, cluster.Launch(cmd)))
	p := &process{input: json.NewEncoder(input), exited: make(chan struct{}), calls: map[int]pending{}}
	go func() {
		defer close(p.exited)
		p.read(json.NewDecoder(output))
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have exited
		<-p.exited
		_ = cmd.Wait()
	})
	return p
}

// process is a driver in another language, which exchanges one JSON message per line.
type process struct {
	exited chan struct{}

	writing sync.Mutex
	input   *json.Encoder

	mu     sync.Mutex
	lastID int
	calls  map[int]pending
}

type pending struct {
	function func(any) (any, *failure)
	done     chan message
}

// message is the end of the call ID or, with Run, a request to run its function.
type message struct {
	ID, Run          int
	Argument, Result any
	Error            *failure
}

func (p *process) send(message any) {
	p.writing.Lock()
	defer p.writing.Unlock()
	_ = p.input.Encode(message) // if the driver has exited, do reports that
}

func (p *process) read(output *json.Decoder) {
	for output.UseNumber(); ; {
		var m message
		if output.Decode(&m) != nil {
			return
		}
		p.mu.Lock()
		c := p.calls[m.ID]
		p.mu.Unlock()
		if m.Run == 0 {
			c.done <- m
			continue
		}
		go func() {
			result, err := c.function(m.Argument)
			p.send(object{"resume": m.Run, "result": result, "error": err})
		}()
	}
}

func (p *process) do(ctx context.Context, c call) (any, error) {
	done := make(chan message, 1)
	p.mu.Lock()
	p.lastID++
	id := p.lastID
	p.calls[id] = pending{c.function, done}
	p.mu.Unlock()
	p.send(object{
		"id": id, "on": c.On, "method": c.Method, "args": append([]any{}, c.Args...), "options": c.Options,
		"function": c.function != nil, "cancelable": c.cancel != nil,
	})
	for {
		select {
		case <-c.cancel:
			p.send(object{"cancel": id})
			c.cancel = nil
		case m := <-done:
			if m.Error != nil {
				return nil, m.Error
			}
			return m.Result, nil
		case <-p.exited:
			return nil, errors.New("the driver has exited")
		case <-ctx.Done():
			if c.cancel != nil {
				p.send(object{"cancel": id})
			}
			return nil, errors.New("the call has not returned")
		}
	}
}
