package sdk

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"trivet/jepsen-lite/cluster"
	"trivet/jepsen-lite/service"
)

// Language is a client's directory below sdk.
type Language string

const (
	TypeScript Language = "typescript"
	Python     Language = "python"
)

// Command is a request to a driver. Op is one of:
//
//	get, put, add  the client's call on Key; add adds 1
//	bytes          get the bytes of Key
//	touch          restart the TTL of Key
//	update         add 1 to Key with update; if Value is set, the function's first call does the same
//	enqueue        add a job to the queue Key; its handler adds 1 to Key/jobs with the acknowledgment
//	lock           wait for the lock Key, and release it
//	hold           watch Key/, take the lock Key, and work on the queue Key, with a job that waits for finish
//	finish         let that job add 1 to Key/hold, and write Key/guarded under the lock
//	resolve        make every host name resolve to Value
//	close          start Count adds on a second client, close it, and wait for them
//	together       start the adds and puts of Calls in one turn of an event loop, and report how each has ended
//	state          report the State
type Command struct {
	ID        int    `json:"id"`
	Op        string `json:"op"`
	Key       string `json:"key,omitempty"`
	Value     string `json:"value,omitempty"`
	Count     int    `json:"count,omitempty"`
	TimeoutMS int64  `json:"timeout_ms,omitempty"`
	// DeadlineMS is a Unix time, so that a command that has waited for the driver is not run late.
	DeadlineMS int64 `json:"deadline_ms,omitempty"`
	TTLMS      int64 `json:"ttl_ms,omitempty"`
	// CancelMS is when the caller cancels an add, by an AbortSignal or asyncio.wait_for.
	CancelMS int64 `json:"cancel_ms,omitempty"`
	// Options are further options of an add or a put, whose names are the same in both languages.
	Options map[string]int `json:"options,omitempty"`
	Calls   []Command      `json:"calls,omitempty"`
}

// State is what a driver has observed since hold.
type State struct {
	// Mirror has the revision of each key, according to the watch.
	Mirror map[string]uint64
	// Changes are the revisions that the watch delivered.
	Changes   []uint64
	Snapshots int
	// Runs counts the handler's calls by job.
	Runs map[string]int
	// Updates counts the calls of update's function.
	Updates int
	// Errors has the error of each call of together, or nil.
	Errors []*Error
	// Failures are the errors that ended the watch or the worker.
	Failures    []string
	LockLost    bool `json:"lock_lost"`
	JobStarted  bool `json:"job_started"`
	JobCanceled bool `json:"job_canceled"`
}

// Error is a client's error.
type Error struct{ Code, Outcome, Message string }

func (e *Error) Error() string { return e.Message }

type response struct {
	ID    int
	State State
	Error *Error
}

// Driver is a process with one client. It is safe for concurrent use.
type Driver struct {
	// Process is for sending signals.
	Process *os.Process
	exited  chan struct{}

	writing sync.Mutex
	input   *json.Encoder

	mu      sync.Mutex
	lastID  int
	waiting map[int]chan response
}

// ShuffleEndpoints is a variable for Start. Without it, the client prefers its endpoints in the given order instead of
// a random one, so that a test can inject a fault into the member in use.
const ShuffleEndpoints = "DRIVER_SHUFFLES_ENDPOINTS=1"

// Script returns the command for a script among a client's tests in the checkout at root. The name has no extension.
// Python is the one that tools/scripts/sdk-tools has installed. env has the script's only TRIVET_ variables.
func Script(root string, language Language, name string, env []string) *exec.Cmd {
	dir := filepath.Join(root, "sdk", string(language))
	cmd := exec.Command("node", filepath.Join(dir, "test", name+".js"))
	if language == Python {
		cmd = exec.Command(filepath.Join(root, "bin", "sdk", "python", "bin", "python"), "-B", filepath.Join(dir, "tests", name+".py"))
	}
	for _, variable := range os.Environ() {
		if !strings.HasPrefix(variable, "TRIVET_") {
			cmd.Env = append(cmd.Env, variable)
		}
	}
	cmd.Env = append(append(cmd.Env, "PYTHONPATH="+dir), env...)
	return cmd
}

// Start runs a client's driver, with the arguments of [Script].
func Start(root string, language Language, env []string, log io.Writer) (*Driver, error) {
	cmd := Script(root, language, "driver", env)
	cmd.Stderr = log
	input, err1 := cmd.StdinPipe()
	output, err2 := cmd.StdoutPipe()
	if err := errors.Join(err1, err2); err != nil {
		return nil, err
	}
	if err := cluster.Launch(cmd); err != nil {
		return nil, fmt.Errorf("starting the %s driver: %w", language, err)
	}
	d := &Driver{Process: cmd.Process, exited: make(chan struct{}), input: json.NewEncoder(input), waiting: map[int]chan response{}}
	go func() {
		defer close(d.exited)
		defer cmd.Wait()
		defer cmd.Process.Kill()
		for responses := json.NewDecoder(output); ; {
			var r response
			if responses.Decode(&r) != nil {
				return
			}
			d.mu.Lock()
			if caller := d.waiting[r.ID]; caller != nil {
				caller <- r
				delete(d.waiting, r.ID)
			}
			d.mu.Unlock()
		}
	}()
	return d, nil
}

// Close kills the driver and waits for it.
func (d *Driver) Close() {
	_ = d.Process.Kill() // it may have exited
	<-d.exited
}

// Do runs a command. The client's errors are of type *Error.
func (d *Driver) Do(ctx context.Context, c Command) (State, error) {
	result := make(chan response, 1)
	d.mu.Lock()
	d.lastID++
	c.ID, d.waiting[d.lastID] = d.lastID, result
	d.mu.Unlock()
	d.writing.Lock()
	err := d.input.Encode(c)
	d.writing.Unlock()
	if err != nil {
		return State{}, err
	}
	select {
	case r := <-result:
		if r.Error != nil {
			return State{}, r.Error
		}
		return r.State, nil
	case <-d.exited:
		return State{}, errors.New("the driver has exited")
	case <-ctx.Done():
		return State{}, ctx.Err()
	}
}

// Get and Put make a Driver a [service.Store].
func (d *Driver) Get(ctx context.Context, key string) error {
	return d.until(ctx, Command{Op: "get", Key: key})
}

func (d *Driver) Put(ctx context.Context, key string) error {
	return d.until(ctx, Command{Op: "put", Key: key, Value: service.Value})
}

func (d *Driver) until(ctx context.Context, c Command) error {
	if deadline, ok := ctx.Deadline(); ok {
		c.DeadlineMS = deadline.UnixMilli()
	}
	_, err := d.Do(ctx, c)
	return err
}

// Await returns the first state that satisfies the condition, or the last one and an error.
func (d *Driver) Await(ctx context.Context, condition func(State) bool) (last State, err error) {
	for ; ; time.Sleep(50 * time.Millisecond) {
		s, err := d.Do(ctx, Command{Op: "state"})
		if err != nil {
			return last, err
		}
		if len(s.Failures) > 0 {
			return s, errors.New(strings.Join(s.Failures, "; "))
		}
		if last = s; condition(s) {
			return s, nil
		}
	}
}

// Holdings are a watch, a lock and a job of one driver.
type Holdings struct {
	driver *Driver
	name   string
}

// Hold acquires Holdings under a unique name. A driver can do so once.
func (d *Driver) Hold(ctx context.Context, name string, ttl time.Duration) (Holdings, error) {
	_, err := d.Do(ctx, Command{Op: "hold", Key: name, TTLMS: ttl.Milliseconds()})
	if err == nil {
		_, err = d.Await(ctx, func(s State) bool { return s.JobStarted && s.Snapshots > 0 })
	}
	return Holdings{d, name}, err
}

// Check reports what was lost. It finishes the job, so it can be called only once.
func (h Holdings) Check(ctx context.Context) error {
	if _, err := h.driver.Do(ctx, Command{Op: "finish", Key: h.name}); err != nil {
		return fmt.Errorf("lock: %w", err)
	}
	s, lost := h.driver.Await(ctx, func(s State) bool { return s.Mirror[h.name+"/guarded"] > 0 && s.Mirror[h.name+"/hold"] > 0 })
	if lost != nil {
		lost = fmt.Errorf("the watch did not deliver the writes of the lock and the job: %w", lost)
	}
	if s.LockLost {
		lost = errors.Join(lost, errors.New("the lock was lost"))
	}
	if s.JobCanceled {
		lost = errors.Join(lost, errors.New("the job was canceled"))
	}
	for id, runs := range s.Runs {
		if runs > 1 {
			lost = errors.Join(lost, fmt.Errorf("job %s ran %d times", id, runs))
		}
	}
	return lost
}
