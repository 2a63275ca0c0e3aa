package conformance

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"trivet/jepsen-lite/cluster"
)

// patience is the timeout of a client. A rule has a little longer, so that a client's own error is the one reported.
const patience = 20 * time.Second

// hedgeDelay is the least time after which TypeScript and Python send a second attempt while the first is in flight.
const hedgeDelay = 200 * time.Millisecond

// headStart is how long a new client waits for one endpoint before it asks the next.
const headStart = 700 * time.Millisecond

func startCluster(t *testing.T, members int, flags ...string) *cluster.Cluster {
	binary := os.Getenv("SDK_CHECK_BINARY")
	if binary == "" {
		t.Skip("make sdk-check runs this test")
	}
	c, err := cluster.Open(t.Context(), cluster.Config{Binary: binary, Dir: t.TempDir(), Nodes: members, Args: flags})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	_, err = c.AwaitLeader(t.Context())
	require.NoError(t, err)
	return c
}

func TestRules(t *testing.T) {
	rules, differences := loadRules(t)
	shared, other := startCluster(t, 1).URLs()[0], startCluster(t, 1).URLs()[0]
	drivers := map[string]driver{}
	for _, client := range clients {
		drivers[client] = startDriver(t, client)
	}
	for _, rule := range rules {
		for _, client := range clients {
			t.Run(strings.TrimSuffix(filepath.Base(rule.file), ".yaml")+"/"+rule.Rule+"/"+client, func(t *testing.T) {
				r := &run{t: t, rule: rule, client: client, differences: differences, driver: drivers[client], member: shared, other: other}
				if r.differs(rule.Differs) {
					t.Skip(differences[rule.Differs].Reason)
				}
				// A held request occupies its slot for only two seconds, so the rules that fill the slots must not wait for a CPU.
				if filepath.Base(rule.file) != "batching.yaml" {
					t.Parallel()
				}
				if rule.Member != nil {
					r.own = startCluster(t, 1, rule.Member...)
					r.member = r.own.URLs()[0]
				}
				r.execute()
			})
		}
	}
}

// run is one rule with one client.
type run struct {
	t           *testing.T
	rule        *rule
	client      string
	differences map[string]difference
	driver      driver
	// member is the URL of the rule's member, and other that of an unrelated cluster.
	member, other string
	own           *cluster.Cluster // nil if the member is shared
	proxy         *proxy
	ctx           context.Context
	// abort ends the run with the error of a step, also from within a function.
	abort      context.CancelCauseFunc
	background sync.WaitGroup

	mu            sync.Mutex
	variables     object
	notes, opened []any
	proxies       []*proxy
}

func (r *run) execute() {
	ctx, cancel := context.WithTimeout(r.t.Context(), patience+5*time.Second)
	defer cancel()
	r.ctx, r.abort = context.WithCancelCause(ctx)
	r.proxy = startProxy(ctx, r.member)
	r.proxies = []*proxy{r.proxy}
	id := strings.ToLower(rand.Text())
	client, err := r.open(nil, nil)
	if err == nil {
		r.variables = object{"id": id, "client": client, "member": r.member, "other": r.other}
		err = r.steps(r.rule.Steps, nil)
	}
	for _, p := range r.proxies {
		err = cmp.Or(err, p.idleFault())
	}
	r.abort(cmp.Or(err, errPassed))
	switch cause := context.Cause(r.ctx); cause {
	case errPassed:
	case context.DeadlineExceeded:
		r.t.Errorf("the rule has not ended in time: %v", err)
	default:
		r.t.Error(cause)
	}
	r.background.Wait()
	for _, handle := range r.opened {
		_, _ = r.driver.do(ctx, call{On: handle, Method: "close"})
	}
	// A cluster has room for only a few indexes.
	_, _ = (&run{ctx: ctx, member: r.member}).http("DELETE", "/v1/indexes/"+id)
	cancel()
	for _, p := range r.proxies {
		p.Close()
	}
}

// ownVariables is the entry of a local scope that has the assignments of a function's run. No reference can name it.
const ownVariables = "-"

var errPassed = errors.New("the rule has passed")

func (r *run) differs(name string) bool {
	return slices.Contains(r.differences[name].Clients, r.client)
}

// expand resolves the variables in a value. Those of a loop or a function are in local.
func (r *run) expand(value any, local object) any {
	return expand(value, func(path string) any {
		names := strings.Split(path, ".")
		r.mu.Lock()
		defer r.mu.Unlock()
		own, _ := local[ownVariables].(object)
		value, found := merged(merged(r.variables, local), own)[names[0]]
		if !found {
			panic(fmt.Sprintf("%s: %q has no variable %s", r.rule.file, r.rule.Rule, names[0]))
		}
		return field(value, names[1:])
	})
}

// set assigns a variable of the rule. Concurrent runs of a function each see their own assignments.
func (r *run) set(name string, value any, local object) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.variables[name] = value
	if own, inFunction := local[ownVariables].(object); inFunction {
		own[name] = value
	}
}

func merged(a, b object) object {
	both := object{}
	maps.Copy(both, a)
	maps.Copy(both, b)
	return both
}

// exit ends a function, with a result or an error.
type exit struct {
	result any
	err    *failure
}

func (*exit) Error() string { return "return and throw belong in a function" }

func (r *run) steps(steps []*step, local object) error {
	for _, s := range steps {
		if err := r.repeat(*s, local); err != nil {
			return err
		}
	}
	return nil
}

// repeat runs a step, or the steps of its group, for each combination of its variables.
func (r *run) repeat(s step, local object) error {
	for name, instead := range s.Differs {
		if r.differs(name) && instead == nil {
			return nil
		} else if r.differs(name) {
			s.Returns, s.Fails, s.Refused = instead.Returns, instead.Fails, instead.Refused
		}
	}
	scopes := []object{local}
	for _, name := range slices.Sorted(maps.Keys(s.Each.object())) {
		var product []object
		for _, scope := range scopes {
			for _, value := range r.expand(s.Each.object()[name], scope).([]any) {
				if tag, _ := tagged(value); tag != "!undefined" || r.client == "typescript" {
					product = append(product, merged(scope, object{name: value}))
				}
			}
		}
		scopes = product
	}
	var tasks []func() error
	for _, scope := range scopes {
		if s.All == nil {
			tasks = append(tasks, func() error { return r.step(s, scope) })
		}
		for _, member := range s.All {
			tasks = append(tasks, func() error {
				if !r.applies(s, scope) {
					return nil
				}
				return r.repeat(member.within(s), scope)
			})
		}
	}
	var group errgroup.Group
	for _, task := range tasks {
		if s.Concurrently {
			group.Go(task)
		} else if err := task(); err != nil {
			return err
		}
	}
	return group.Wait()
}

// within returns the step with the options of its group, and with its expectation if the step has none.
func (s step) within(group step) step {
	if group.With.set {
		s.With = optional{true, merged(s.With.object(), group.With.object())}
	}
	if !s.Returns.set && !s.Fails.set && s.Refused == "" {
		s.Returns, s.Fails, s.Refused = group.Returns, group.Fails, group.Refused
	}
	return s
}

func (r *run) applies(s step, local object) bool {
	for path, want := range s.When.object() {
		if !matches(r.expand(want, local), r.expand("$"+path, local)) {
			return false
		}
	}
	return true
}

func (r *run) step(s step, local object) error {
	switch {
	case !r.applies(s, local):
		return nil
	case s.Return.set:
		return &exit{result: r.expand(s.Return.value, local)}
	case s.Throw != "":
		return &exit{err: thrown(r.expand(s.Throw, local).(string))}
	}
	c := r.callOf(s, local)
	if s.Background != "" {
		canceled, cancel := context.WithCancel(r.ctx)
		b := &background{cancel: cancel, done: make(chan struct{})}
		c.cancel = canceled.Done()
		r.set(s.Background, b, local)
		r.background.Go(func() {
			defer close(b.done)
			began := time.Now()
			b.result, b.err = r.driver.do(r.ctx, c)
			r.set("maybe_passed_over", time.Since(began) >= headStart, local)
		})
		return nil
	}
	for {
		result, found, err := r.builtin(c)
		hedged := false
		if !found {
			began := time.Now()
			result, err = r.driver.do(r.ctx, c)
			hedged = r.client != "go" && time.Since(began) >= hedgeDelay
			r.set("maybe_hedged", hedged, local)
			r.set("maybe_passed_over", time.Since(began) >= headStart, local)
		}
		wrong := r.verify(s, local, result, err)
		if f, failed := errors.AsType[*failure](err); wrong != nil && hedged && failed && f.Outcome == "unknown" && f.Problem["status"] != nil {
			// One attempt was refused while the other was in flight, so the client cannot know the outcome.
			wrong = r.verify(s, local, result, &failure{f.Code, "not_applied", f.Message, f.Problem})
		}
		if wrong == nil {
			if s.As != "" {
				r.set(s.As, result, local)
			}
			return nil
		}
		if s.Until {
			time.Sleep(20 * time.Millisecond)
		}
		if !s.Until || r.ctx.Err() != nil {
			return fmt.Errorf("%s:%d: %s %s %s: %w", r.rule.file, s.line, s.call, show(c.Args), show(c.Options), wrong)
		}
	}
}

func (r *run) callOf(s step, local object) call {
	receiver, method, found := strings.Cut(r.expand(s.call, local).(string), ".")
	if !found {
		receiver, method = "client", receiver
	}
	c := call{On: r.expand("$"+receiver, local), Method: method, Args: r.expand(s.args, local).([]any)}
	c.Options, _ = r.expand(s.With.value, local).(object)
	if s.Function == nil {
		return c
	}
	parameter := "tx"
	if method == "work" {
		parameter = "job"
	}
	var runs atomic.Int64
	c.function = func(argument any) (any, *failure) {
		err := r.steps(s.Function, merged(local, object{parameter: argument, "run": plain(runs.Add(1)), ownVariables: object{}}))
		if e, ok := err.(*exit); ok {
			return e.result, e.err
		} else if err != nil {
			r.abort(err)
			return nil, thrown("the rule has failed")
		}
		return nil, nil
	}
	return c
}

// argumentErrors are the codes with which a client or a member refuses an argument.
var argumentErrors = []string{"TypeError", "RangeError", "ValueError", "bad_request", "bad_key"}

// verify compares the outcome of a call with what its step expects.
func (r *run) verify(s step, local object, result any, err error) error {
	f, failed := errors.AsType[*failure](err)
	if failed && s.MayFail.set {
		s.Fails = s.MayFail
	}
	switch {
	case err != nil && (!failed || !s.Fails.set && s.Refused == ""):
		return err
	case !failed && (s.Fails.set || s.Refused != ""):
		return fmt.Errorf("got %s, want an error", show(result))
	case s.Refused != "":
		// The same pattern fits if_revision, ifRevision and IfRevision.
		pattern := "(?i)" + strings.ReplaceAll(r.expand(s.Refused, local).(string), "_", "_?")
		if !slices.Contains(argumentErrors, f.Code) || f.Outcome != "not_applied" || !regexp.MustCompile(pattern).MatchString(f.Message) {
			return fmt.Errorf("got %w, want a refusal that matches %s", f, pattern)
		} else if strings.Contains(f.Message, "(byte ") {
			return fmt.Errorf("got %w, which points into JSON that the caller did not write", f)
		}
	case failed:
		want, isObject := r.expand(s.Fails.value, local).(object)
		if !isObject {
			want = object{"code": r.expand(s.Fails.value, local)}
		}
		if want = merged(object{"outcome": "not_applied"}, want); !matches(want, plain(f)) {
			return fmt.Errorf("got %w, want %s", f, show(want))
		}
	case s.Returns.set:
		if want := r.expand(s.Returns.value, local); !matches(want, result) {
			return fmt.Errorf("got %s, want %s", show(result), show(want))
		}
	}
	return nil
}
