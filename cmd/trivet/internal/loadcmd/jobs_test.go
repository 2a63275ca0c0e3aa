package loadcmd

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/internal/testing/longtest"
	"trivet/store"
	"trivet/trivettest"
)

// outage is the time between an export and its load. Short timers end within it, and long ones outlast the test.
const outage, shortTimer, longTimer = 30 * time.Second, 20 * time.Second, 24 * time.Hour

var queueNames = []string{"mail", "paused", "retained"}

// simSite is a member in virtual time.
type simSite struct {
	*client.Client
	t       *testing.T
	cluster *trivettest.Cluster
}

func newSimSite(t *testing.T) simSite {
	cluster := trivettest.Start(t, trivettest.Nodes(1), trivettest.InMemory())
	return simSite{cluster.Client(), t, cluster}
}

type receivedJob struct{ ID, Receipt, Group string }

// receive claims a job, if one is ready. Unlike the client, it never extends it.
func (s simSite) receive(queue string, visibility time.Duration) (job receivedJob, ok bool) {
	w, body := httptest.NewRecorder(), fmt.Sprintf(`{"visibility":%q}`, visibility)
	s.cluster.Handler(0).ServeHTTP(w, httptest.NewRequest(http.MethodPost, "http://localhost/v1/queues/"+queue+"/receive", strings.NewReader(body)))
	var response struct{ Jobs []receivedJob }
	if !assert.Equal(s.t, http.StatusOK, w.Code, w.Body) || !assert.NoError(s.t, json.Unmarshal(w.Body.Bytes(), &response)) || len(response.Jobs) == 0 {
		return job, false
	}
	return response.Jobs[0], true
}

// fill creates a random state: text and binary keys with every kind of expiry, and jobs in every state.
func (s simSite) fill(rnd *rand.Rand, steps int) {
	t, ctx, due := s.t, s.t.Context(), time.Now().Add(shortTimer)
	value := func() []byte { return []byte([]string{"", "text", "\x80\x04\x00", "<\"\n "}[rnd.IntN(4)]) }
	timer := func() time.Duration { return []time.Duration{shortTimer, longTimer}[rnd.IntN(2)] }
	require.NoError(t, s.Queue("retained").SetDeadRetention(ctx, longTimer))
	for step := range steps {
		name := queueNames[max(0, rnd.IntN(8)-5)]
		queue := s.Queue(name)
		switch kind := rnd.IntN(10); {
		case kind == 0:
			expiry := [][]client.PutOption{nil, {client.WithTTL(timer())}, {client.WithExpiresAt(time.Now().Add(timer()))}}[rnd.IntN(3)]
			_, err := s.Put(ctx, fmt.Sprintf("keys/%d%s", step, value()), value(), expiry...)
			require.NoError(t, err)
		case kind < 8:
			options := [][]client.EnqueueOption{nil, nil, nil, {client.RunAt(due.Add(time.Duration(step) * time.Millisecond))}, {client.RunAt(due.Add(longTimer))}, {client.Delay(longTimer)}}[rnd.IntN(6)]
			if rnd.IntN(3) > 0 {
				options = append(options, client.Group(fmt.Sprint("g", rnd.IntN(steps/15))))
			} else if options == nil && rnd.IntN(3) == 0 {
				options = append(options, client.Delay(shortTimer))
			}
			if rnd.IntN(5) == 0 {
				options = append(options, client.Unique(fmt.Sprint(step)))
			}
			_, err := queue.Enqueue(ctx, value(), options...)
			require.NoError(t, err)
		default:
			visibility, outcome := timer(), rnd.IntN(7)
			if outcome == 6 { // else the group would advance in the outage, to a job that need not have the lowest ID
				visibility = longTimer
			}
			switch job, ok := s.receive(name, visibility); {
			case !ok, outcome < 2: // it stays in flight
			case outcome == 2:
				require.NoError(t, queue.Ack(ctx, job.ID, job.Receipt))
			case outcome == 3:
				require.NoError(t, queue.Nack(ctx, job.ID, job.Receipt, 0, client.AsDeadLetter(), client.WithError("bad")))
			case outcome == 4:
				delay := timer()
				opts := []client.NackOption{client.WithRefund()}[rnd.IntN(2):]
				require.NoError(t, queue.Nack(ctx, job.ID, job.Receipt, delay, opts...))
			case outcome == 5:
				require.NoError(t, queue.Nack(ctx, job.ID, job.Receipt, 0, client.WithError("again")))
			default:
				require.NoError(t, queue.Delete(ctx, job.ID))
			}
		}
	}
	require.NoError(t, s.Queue("paused").Pause(ctx))
}

func (s simSite) export() []byte {
	var snapshot, file bytes.Buffer
	require.NoError(s.t, s.SnapshotSave(s.t.Context(), &snapshot, nil))
	state := store.New()
	require.NoError(s.t, state.Restore(&snapshot))
	view, err := state.View(0)
	require.NoError(s.t, err)
	defer view.Close()
	_, err = kvfile.Export(&file, view, "")
	require.NoError(s.t, err)
	return file.Bytes()
}

// state describes each key's value and expiry. TTLs restart at a load, so they are rounded.
func (s simSite) state() map[string]string {
	state := map[string]string{}
	require.NoError(s.t, kvfile.Read(bytes.NewReader(s.export()), nil, func(p kvfile.Pair) error {
		state[string(p.Key)] = fmt.Sprintf("%q %v %v", p.Value, p.TTL.Round(time.Hour), p.ExpiresAt)
		return nil
	}))
	return state
}

func (s simSite) load(ctx context.Context, file []byte, ifAbsent bool) error {
	l := newTestLoad(s.Client, loadOptions{ifAbsent: ifAbsent}, io.Discard)
	input, err := l.check(ctx, bytes.NewReader(file), forWriting)
	defer input.close()
	if err != nil {
		return err
	}
	return l.newWriter(input).run(ctx)
}

// loadInterrupted interrupts a load at ever later moments, until it succeeds.
func (s simSite) loadInterrupted(rnd *rand.Rand, file []byte) {
	const latency = 10 * time.Millisecond
	s.cluster.Fail(trivettest.AnyMember, trivettest.Delay(latency), trivettest.Times(1<<30))
	defer s.cluster.Heal()
	for limit := latency; ; limit += time.Duration(rnd.Int64N(int64(3 * latency))) {
		require.Less(s.t, limit, time.Minute)
		ctx, interrupt := context.WithTimeout(s.t.Context(), limit)
		err := s.load(ctx, file, rnd.IntN(2) == 0)
		if interrupt(); err == nil {
			return
		}
		time.Sleep(5 * latency) // an operator is slower than the requests in flight
	}
}

// roundTrips exports random states, and calls test after the outage. The source has kept running.
func roundTrips(t *testing.T, test func(t *testing.T, rnd *rand.Rand, source, target simSite, file []byte)) {
	for seed := range uint64(longtest.Size(1, 4)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rnd, source := rand.New(rand.NewPCG(seed, 0)), newSimSite(t)
				source.fill(rnd, longtest.Size(500, 900))
				file := source.export()
				time.Sleep(outage)
				test(t, rnd, source, newSimSite(t), file)
			})
		})
	}
}

func requireSameState(t *testing.T, source, target simSite) {
	t.Helper()
	time.Sleep(outage)
	want, got := source.state(), target.state()
	for key, value := range want {
		if got[key] == value {
			delete(want, key)
			delete(got, key)
		}
	}
	require.Equal(t, want, got)
}

func TestQueueStateRoundTripsThroughExportAndLoad(t *testing.T) {
	roundTrips(t, func(t *testing.T, _ *rand.Rand, source, target simSite, file []byte) {
		require.NoError(t, target.load(t.Context(), file, false))
		requireSameState(t, source, target)
		require.NoError(t, target.load(t.Context(), file, true))
		requireSameState(t, source, target)
	})
}

func TestAnInterruptedLoadCanBeRepeated(t *testing.T) {
	roundTrips(t, func(t *testing.T, rnd *rand.Rand, source, target simSite, file []byte) {
		target.loadInterrupted(rnd, file)
		requireSameState(t, source, target)
	})
}

// work runs workers until stop is called, which returns the IDs that each group has received, in order. The workers
// check that no two of them run the same group.
func (s simSite) work() (stop func() map[string][]string) {
	var (
		workers  sync.WaitGroup
		mu       sync.Mutex
		running  = map[string]bool{}
		received = map[string][]string{}
	)
	ctx, cancel := context.WithCancel(s.t.Context())
	for i := range 12 {
		workers.Go(func() {
			queue := queueNames[max(0, i-9)]
			for idle := time.Millisecond; ctx.Err() == nil; {
				job, ok := s.receive(queue, longTimer)
				if !ok {
					time.Sleep(idle)
					idle += idle / 4
					idle = min(idle, time.Second)
					continue
				}
				group := queue + "/" + job.Group
				mu.Lock()
				assert.False(s.t, job.Group != "" && running[group], "two jobs of %s run at once", group)
				running[group], received[group], idle = true, append(received[group], job.ID), time.Millisecond
				mu.Unlock()
				time.Sleep(2 * time.Millisecond)
				mu.Lock()
				running[group] = false
				mu.Unlock()
				w := httptest.NewRecorder()
				s.cluster.Handler(0).ServeHTTP(w, httptest.NewRequest(http.MethodPost, "http://localhost/v1/queues/"+queue+"/jobs/"+job.ID+"/ack", strings.NewReader(fmt.Sprintf(`{"receipt":%q}`, job.Receipt))))
				assert.Less(s.t, w.Code, 300, w.Body)
			}
		})
	}
	return func() map[string][]string {
		cancel()
		workers.Wait()
		return received
	}
}

func TestLoadLosesNoJobWhileQueueWorkersAreRunning(t *testing.T) {
	longtest.Skip(t)
	for _, interrupted := range []bool{false, true} {
		t.Run(fmt.Sprint("interrupted=", interrupted), func(t *testing.T) {
			roundTrips(t, func(t *testing.T, rnd *rand.Rand, source, target simSite, file []byte) {
				stopSource, stopTarget := source.work(), target.work()
				defer stopSource()
				defer stopTarget()
				if interrupted {
					target.loadInterrupted(rnd, file)
				} else {
					target.cluster.Fail(trivettest.AnyMember, trivettest.Delay(10*time.Millisecond), trivettest.Times(1<<30))
					require.NoError(t, target.load(t.Context(), file, false))
					target.cluster.Heal()
				}
				time.Sleep(outage)
				want, got := stopSource(), stopTarget()
				require.Equal(t, slices.Sorted(maps.Keys(want)), slices.Sorted(maps.Keys(got)))
				for group, ids := range got {
					scheduled := func(id string) bool { return bytes.Contains(file, []byte("/delayed/"+id)) }
					if !interrupted && !strings.HasSuffix(group, "/") { // a scheduled job is ordered by its ID
						require.Equal(t, slices.DeleteFunc(slices.Clone(want[group]), scheduled), slices.DeleteFunc(slices.Clone(ids), scheduled), group)
					}
					if slices.Sort(ids); interrupted { // a job that had finished runs again
						ids = slices.Compact(ids)
					}
					require.ElementsMatch(t, want[group], ids, group)
				}
				requireSameState(t, source, target)
			})
		})
	}
}

// Some jobs are deleted and the others purged, also in flight. Their holds end before, during and after the load.
func TestDeletedAndPurgedJobsSurviveTheirRestore(t *testing.T) {
	roundTrips(t, func(t *testing.T, rnd *rand.Rand, s, _ simSite, _ []byte) {
		ctx, queue := t.Context(), s.Queue("mail")
		payloads := func() (keys []string) {
			for item, err := range s.List(ctx, client.Prefix("queues/mail/data/")) {
				require.NoError(t, err)
				keys = append(keys, item.Key)
			}
			return keys
		}
		file, want := s.export(), payloads()
		var running []receivedJob
		for range 40 {
			if job, ok := s.receive("mail", []time.Duration{time.Second + time.Duration(rnd.IntN(500))*time.Millisecond, shortTimer}[rnd.IntN(2)]); ok {
				running = append(running, job)
			}
		}
		require.True(t, slices.ContainsFunc(running, func(job receivedJob) bool { return job.Group != "" }))
		for _, job := range running[:len(running)/2] {
			require.NoError(t, queue.Delete(ctx, job.ID))
		}
		_, err := queue.Purge(ctx, nil)
		require.NoError(t, err)
		purged := s.export()
		time.Sleep(time.Second)
		s.loadInterrupted(rnd, file)
		for _, job := range running {
			if rnd.IntN(2) == 0 {
				if err := queue.Ack(ctx, job.ID, job.Receipt); err != nil || job.Group == "" { // it succeeds if the job holds its group
					require.ErrorIs(t, err, client.ErrJobLost)
				}
			}
		}
		time.Sleep(outage)
		require.Equal(t, want, payloads())

		// The holds in a later file do not affect the restored jobs.
		require.NoError(t, s.load(ctx, purged, false))
		state := s.state()
		for _, job := range running {
			require.Empty(t, state["queues/mail/taken/"+job.ID])
		}

		stop := s.work()
		time.Sleep(outage)
		received := stop()
		for _, job := range running {
			require.Contains(t, received["mail/"+job.Group], job.ID)
		}
	})
}

func TestAMovedQueueKeepsItsOrderAndReplacesNoJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, source, target := t.Context(), newSimSite(t), newSimSite(t)
		enqueue := func(s simSite, payload string) string {
			id, err := s.Queue("mail").Enqueue(ctx, []byte(payload))
			require.NoError(t, err)
			return id
		}
		want := []string{enqueue(target, "own")}
		require.Equal(t, want[0], enqueue(source, "foreign"))
		for range 50 {
			_, err := source.Put(ctx, "other", nil)
			require.NoError(t, err)
		}
		want = append(want, enqueue(source, "1"), enqueue(source, "2"))
		file := source.export()

		var said strings.Builder
		l := newTestLoad(target.Client, loadOptions{keepRevision: true}, &said)
		require.ErrorContains(t, l.load(ctx, bytes.NewReader(file), io.Discard), "rejected 1 row")
		require.Contains(t, said.String(), "has another payload")
		require.Contains(t, said.String(), "warning: new jobs are delivered before")

		require.NoError(t, target.load(ctx, file, false))
		own, err := target.Get(ctx, "queues/mail/data/"+want[0])
		require.NoError(t, err)
		require.Equal(t, "own", string(own.Value))
		for _, id := range append(want, enqueue(target, "3")) {
			job, _ := target.receive("mail", longTimer)
			require.Equal(t, id, job.ID)
		}

		require.NoError(t, source.load(ctx, file, false))
		require.Less(t, source.Revision(), uint64(100), "a cluster's own jobs do not advance its revision")
	})
}

func TestAFileOfOnlyPayloadsEditsItsJobs(t *testing.T) {
	s := newSyncSite(t)
	id, err := s.Queue("mail").Enqueue(t.Context(), []byte("old"))
	require.NoError(t, err)
	payload, state := "queues/mail/data/"+id, "queues/mail/jobs/"+id+",\n"
	for _, c := range []struct {
		file, flags, want string
		status            int
	}{
		{payload + ",a\n" + state, "--merge", "old", cli.ExitNo},
		{`{"key":"` + payload + `","value":"a"}` + "\n" + `{"key":"queues/mail/delayed/` + id + `","value":"","lease":7}`, "--merge --skip-bad-rows", "old", cli.ExitDone},
		{payload + ",b\n", "--if-absent", "old", cli.ExitDone},
		{payload + ",c\n", "", "old", cli.ExitNo},
		{payload + ",c\n", "--merge", "c", cli.ExitDone},
		{payload + ",d\n" + state, "--merge --prefix queues/mail/data/", "d", cli.ExitDone},
	} {
		s.load(c.status, c.file, c.flags)
		require.Equal(t, c.want, string(s.items()[payload].Value))
	}
}

func TestLoadedJobWaitsForTheInFlightJobOfItsGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSimSite(t)
		queue := s.Queue("mail")
		old, err := queue.Enqueue(t.Context(), nil, client.Group("g"))
		require.NoError(t, err)
		file := s.export()
		_, err = s.DeleteRange(t.Context(), client.Prefix("queues/mail/"))
		require.NoError(t, err)
		_, err = queue.Enqueue(t.Context(), nil, client.Group("g"))
		require.NoError(t, err)
		holder, _ := s.receive("mail", longTimer)

		require.NoError(t, s.load(t.Context(), file, true))
		_, ok := s.receive("mail", longTimer)
		require.False(t, ok)
		require.NoError(t, queue.Ack(t.Context(), holder.ID, holder.Receipt))
		next, _ := s.receive("mail", longTimer)
		require.Equal(t, old, next.ID)
	})
}

func TestALoadedCanceledJobStartsNoAttempt(t *testing.T) {
	for _, variant := range []string{"idle group", "busy group", "no expiry times"} {
		synctest.Test(t, func(t *testing.T) {
			from, to, ctx := newSimSite(t), newSimSite(t), t.Context()
			enqueue := func(s simSite, opts ...client.EnqueueOption) string {
				id, err := s.Queue("q").Enqueue(ctx, nil, append(opts, client.Group("g"))...)
				require.NoError(t, err)
				return id
			}
			var want, got []string
			if variant == "busy group" {
				want = append(want, enqueue(to))
				_, err := from.AdvanceRevision(ctx, 100) // so that the IDs differ
				require.NoError(t, err)
			}
			enqueue(from, client.Unique("u"))
			_, ok := from.receive("q", shortTimer)
			require.True(t, ok)
			want = append(want, enqueue(from, client.Unique("u"), client.Replace()))
			file := from.export()
			if variant == "no expiry times" {
				file = regexp.MustCompile(`,"(ttl|expires_at)":"[^"]*"`).ReplaceAll(file, []byte(`,"lease":1`))
			}
			l := newTestLoad(to.Client, loadOptions{skipLeased: true}, io.Discard)
			require.NoError(t, l.load(ctx, bytes.NewReader(file), io.Discard))
			time.Sleep(outage) // virtual
			for job, ok := to.receive("q", longTimer); ok; job, ok = to.receive("q", longTimer) {
				got = append(got, job.ID)
				require.NoError(t, to.Queue("q").Ack(ctx, job.ID, job.Receipt))
			}
			require.Equal(t, want, got, variant)
			require.Empty(t, to.state(), variant)
		})
	}
}

func TestALoadDoesNotReviveACanceledJobThatWasThenDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newSimSite(t), t.Context()
		queue := s.Queue("q")
		_, err := queue.Enqueue(ctx, nil, client.Group("g"), client.Unique("u"))
		require.NoError(t, err)
		canceled, ok := s.receive("q", shortTimer)
		require.True(t, ok)
		replacement, err := queue.Enqueue(ctx, nil, client.Group("g"), client.Unique("u"), client.Replace())
		require.NoError(t, err)
		file := s.export()
		require.NoError(t, queue.Delete(ctx, canceled.ID))
		require.NoError(t, s.load(ctx, file, false))
		time.Sleep(outage) // virtual
		var got []string
		for job, ok := s.receive("q", longTimer); ok; job, ok = s.receive("q", longTimer) {
			got = append(got, job.ID)
			require.NoError(t, queue.Ack(ctx, job.ID, job.Receipt))
		}
		require.Equal(t, []string{replacement}, got)
		require.Empty(t, s.state())
	})
}

func TestLoadHandlesJobsWithMissingKeysOrExpiryTimes(t *testing.T) {
	cluster := trivettest.Start(t, trivettest.Nodes(1))
	c := cluster.Client()
	// Without its payload in the file, a job's key is overwritten like any other.
	for _, tries := range []string{"3", "1"} {
		_, stdout, _ := loadRows(t, cluster, "queues/q/tries/a,"+tries+"\n", "--merge")
		require.Equal(t, "loaded 1 keys\n", stdout)
		item, err := c.Get(t.Context(), "queues/q/tries/a")
		require.NoError(t, err)
		require.Equal(t, tries, string(item.Value))
	}

	_, _, stderr := loadRows(t, cluster, `{"key":"queues/q/data/b","value":"x"}`+"\n"+`{"key":"queues/q/delayed/b","value":"","lease":5}`, "--skip-bad-rows")
	require.Contains(t, stderr, "line 2: a delayed or dead job loses its state")
	require.Contains(t, stderr, `queue "q" has 1 job with a payload but no state`)

	// With --leased, the timer of a delayed job or one in flight would never end.
	for _, part := range []string{"delayed", "taken"} {
		lines := `{"key":"queues/l/data/` + part + `","value":"x"}` + "\n" + `{"key":"queues/l/` + part + `/` + part + `","value":"","lease":5}`
		_, _, stderr = loadRows(t, cluster, lines, "--leased")
		require.Contains(t, stderr, "line 2: the key has no expiry")
		_, _, stderr = loadRows(t, cluster, strings.Replace(lines, `,"lease":5`, "", 1))
		require.Contains(t, stderr, "line 2: the key has no expiry")
	}

	// An expired row of trivet export still ends its job's delay.
	const rows = `{"trivet_key":"queues/r/data/c","trivet_value":"x"}` + "\n" + `{"trivet_key":"queues/r/delayed/c","trivet_value":"","trivet_expires_at":"2001-01-01T00:00:00Z"}`
	_, stdout, _ := loadRows(t, cluster, rows, "--key", "{trivet_key}")
	require.Equal(t, "loaded 2 keys\n", stdout)
	job, err := c.Queue("r").Receive(t.Context())
	require.NoError(t, err)
	require.NoError(t, job.Done(t.Context()))
}

// Ready jobs are delivered in the order in which their keys were written, also if an earlier file had the payloads.
func TestJobKeysWithoutPayloadsKeepTheirOrder(t *testing.T) {
	var want, got []kvfile.Pair
	queues := heldQueues{}
	for line := range 100 {
		want = append(want, kvfile.Pair{Line: line, Key: fmt.Appendf(nil, "queues/q/jobs/%03d", line)})
		require.True(t, (&jobWriter{queues: queues}).hold(want[line]))
	}
	require.NoError(t, queues.releaseFragments(func(p kvfile.Pair) error {
		got = append(got, p)
		return nil
	}))
	require.Equal(t, want, got)
}

func TestJobsLoadEvenIfCompactionInterruptsTheQueueListing(t *testing.T) {
	cluster := trivettest.Start(t, trivettest.Nodes(1))
	c, q := cluster.Client(), cluster.Client().Queue("q")
	var file strings.Builder
	for i := range 3000 {
		fmt.Fprintf(&file, "queues/q/data/%d,x\nqueues/q/jobs/%d,\n", i, i)
	}
	status, _, stderr := loadRows(t, cluster, file.String())
	require.Zero(t, status, stderr)
	_, err := q.Receive(t.Context(), client.Visibility(time.Hour))
	require.NoError(t, err)

	var compactions atomic.Int32
	compacting := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("revision") {
			compactions.Add(1)
			put, _ := c.Put(r.Context(), "other", nil)
			_ = c.Compact(r.Context(), put.Revision)
		}
		cluster.Handler(0).ServeHTTP(w, r)
	}))
	defer compacting.Close()
	behind, err := client.Open(t.Context(), client.Config{Endpoints: []string{compacting.URL}, DisableDiscovery: true})
	require.NoError(t, err)
	defer behind.Close()
	l := newTestLoad(behind, loadOptions{}, io.Discard)
	l.source = connect.Stream{Client: behind}
	require.NoError(t, l.load(t.Context(), strings.NewReader(file.String()+"queues/q/data/new,x\nqueues/q/jobs/new,\n"), io.Discard))
	require.NotZero(t, compactions.Load())
	stats, err := q.Stats(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, 3000, stats.Ready)
	require.EqualValues(t, 1, stats.InFlight)
}
