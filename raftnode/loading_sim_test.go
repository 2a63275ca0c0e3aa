package raftnode

import (
	"bytes"
	"context"
	"errors"
	"io"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store"
)

var errLoadFault = errors.New("injected between the drop and the load")

// loadFaults belongs to one run of a member, all of whose states count as large.
type loadFaults struct {
	node       *Node
	unreadable atomic.Bool
}

// withLargeStates makes a member drop every state that it replaces, and call dropped then.
func withLargeStates(c *Config, dropped func(*loadFaults)) {
	f := new(loadFaults)
	if c.storage != nil {
		c.storage.Snapshots = faultySnapshots{c.storage.Snapshots, f}
	}
	c.changeLoad = func(n *Node, o *store.LoadOptions) {
		f.node = n
		own := *o
		o.LargeBytes = 1
		o.Dropped = func(openViews func() int) {
			own.Dropped(openViews)
			dropped(f)
		}
		o.OpenSpool = func() (store.SpoolFile, error) {
			if own.OpenSpool == nil {
				return faultySpool{newSimSpool(), f}, nil
			}
			file, err := own.OpenSpool()
			return faultySpool{file, f}, err
		}
	}
}

// crash ends the member where it is.
func (f *loadFaults) crash() {
	f.node.fail(errLoadFault)
	runtime.Goexit()
}

type faultySnapshots struct {
	raft.SnapshotStore
	faults *loadFaults
}

func (s faultySnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, r, err := s.SnapshotStore.Open(id)
	return meta, faultyReader{r, s.faults}, err
}

type faultyReader struct {
	io.ReadCloser
	faults *loadFaults
}

func (r faultyReader) Read(b []byte) (int, error) {
	if r.faults.unreadable.Load() {
		return 0, errLoadFault
	}
	return r.ReadCloser.Read(b)
}

type faultySpool struct {
	store.SpoolFile
	faults *loadFaults
}

func (s faultySpool) ReadAt(b []byte, at int64) (int, error) {
	if s.faults.unreadable.Load() {
		return 0, errLoadFault
	}
	return s.SpoolFile.ReadAt(b, at)
}

// simSpool is a spool in memory, which is only appended to.
type simSpool struct{ data atomic.Pointer[[]byte] }

func (s *simSpool) WriteAt(b []byte, _ int64) (int, error) {
	s.data.Store(new(append(*s.data.Load(), b...)))
	return len(b), nil
}

func (s *simSpool) ReadAt(b []byte, at int64) (int, error) {
	return bytes.NewReader(*s.data.Load()).ReadAt(b, at)
}

func (s *simSpool) Close() error {
	s.data.Store(new([]byte))
	return nil
}

func newSimSpool() *simSpool {
	s := new(simSpool)
	s.data.Store(new([]byte))
	return s
}

// restoreOwnBackup takes a backup, writes "k", and starts to restore the backup. The channel reports success.
func restoreOwnBackup(t *testing.T, via *Node) <-chan bool {
	require.Nil(t, simPut(via, "k", "backup", time.Second))
	_, err := simGet(via, "k", time.Second)
	require.NoError(t, err)
	view, err := via.store.View(0)
	require.NoError(t, err)
	var file bytes.Buffer
	require.NoError(t, view.WriteSnapshot(&file))
	view.Close()
	require.Nil(t, simPut(via, "k", "later", time.Second))
	require.True(t, propose(context.Background(), via, &trivetpb.RestoreChunk{Upload: 1, Data: file.Bytes()}))
	done := make(chan bool, 1)
	go func() {
		ctx, cancel := within(2 * time.Minute)
		defer cancel()
		done <- propose(ctx, via, &trivetpb.RestoreCommit{Upload: 1, Size: uint64(file.Len())})
	}()
	return done
}

func requireLoading(t *testing.T, n *Node) {
	require.Contains(t, n.Ready(0), "loading a snapshot")
	require.NotZero(t, n.Status().AppliedIndex)
	require.NotZero(t, n.Stats().AppliedIndex)
	for _, c := range []Consistency{Stale, Bounded, Session, Linearizable} {
		start := time.Now()
		_, err := n.AwaitRead(context.Background(), ReadOptions{Consistency: c, MaxStaleness: time.Hour})
		require.Equal(t, store.NotLoaded().Detail, err.(*trivetpb.Problem).Detail)
		require.LessOrEqual(t, time.Since(start), loadGrace) // virtual
	}
}

func TestSimSlowRestoreOnAllMembersCausesNoElectionOrFault(t *testing.T) {
	longtest.Skip(t)
	for _, slowest := range []string{"leader", "follower"} {
		t.Run(slowest, func(t *testing.T) {
			var last atomic.Pointer[Node]
			logger, logged := logToFile(t)
			runSim(t, 3, func(c *Config) {
				c.Logger = logger
				withLargeStates(c, func(f *loadFaults) {
					if time.Sleep(12 * time.Second); f.node == last.Load() { // virtual
						time.Sleep(6 * time.Second) // virtual
					}
				})
			}, func(s *sim) {
				leader, via := s.leader(), s.followers()[0]
				last.Store(map[string]*Node{"leader": leader, "follower": via}[slowest])
				s.converge()
				term := leader.Term()
				s.pause = 200 * time.Millisecond
				ctx, cancel := context.WithCancel(context.Background())
				defer s.load(ctx, 1, 3, 4).Wait()
				defer cancel()
				done := restoreOwnBackup(t, via)
				time.Sleep(time.Second) // virtual
				for _, n := range s.up() {
					requireLoading(t, n)
				}
				for end := time.Now().Add(20 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) { // virtual
					for _, n := range s.up() {
						require.Nil(t, n.health.Fault(), n.ID())
						require.Equal(t, term, n.Term())
					}
				}
				require.True(t, <-done)
				for _, n := range s.up() {
					require.Empty(t, n.Ready(0))
					require.Equal(t, 1, strings.Count(logged(), `msg="restored a backup" node=`+n.ID()+" keys="))
					v, err := simGet(n, "k", time.Second)
					require.NoError(t, err)
					require.Equal(t, "backup", v)
				}
			})
		})
	}
}

// The commit is retried at the next leader, in a session that the restore has ended.
func TestSimARestoreSucceedsThoughItsLeaderIsReplaced(t *testing.T) {
	for _, via := range []string{"n1", "n2", "n3"} {
		t.Run(via, func(t *testing.T) {
			runSim(t, 3, func(c *Config) {
				withLargeStates(c, func(f *loadFaults) {
					if time.Sleep(time.Second); f.node.ID() == "n1" { // virtual
						time.Sleep(15 * time.Second) // virtual
					}
				})
			}, func(s *sim) {
				s.makeLead(s.node("n1"))
				s.converge()
				term := s.leader().Term()
				succeeded := <-restoreOwnBackup(s.t, s.node(via))
				time.Sleep(20 * time.Second) // virtual
				require.Greater(s.t, s.leader().Term(), term, "the scenario")
				value, err := simGet(s.leader(), "k", time.Second)
				require.NoError(s.t, err)
				require.Equal(s.t, "backup", value)
				require.True(s.t, succeeded)
			})
		})
	}
}

var loadFailures = map[string]func(*loadFaults){
	"crash":      (*loadFaults).crash,
	"read error": func(f *loadFaults) { f.unreadable.Store(true) },
}

// A member that fails after the drop serves nothing, closes, and has everything after a restart.
func TestSimFailedSnapshotOrBackupLoadIsRetriedAtTheNextStart(t *testing.T) {
	longtest.Skip(t)
	for name, failure := range loadFailures {
		for _, what := range []string{"install", "restore"} {
			t.Run(what+"/"+name, func(t *testing.T) {
				var victim atomic.Pointer[Node]
				runSim(t, 3, func(c *Config) {
					c.SnapshotBytes = 4 << 10
					withLargeStates(c, func(f *loadFaults) {
						if f.node == victim.Load() {
							failure(f)
						}
					})
				}, func(s *sim) {
					s.converge()
					leader, n := s.leader(), s.followers()[0]
					if what == "restore" {
						n = leader
						victim.Store(n)
						restoreOwnBackup(t, n)
					} else {
						victim.Store(n)
						s.isolate(n.ID())
						for i, first := 0, uint64(0); first < n.raft.LastIndex()+100; i++ {
							require.Nil(t, simPut(leader, strconv.Itoa(i%10), string(make([]byte, 1000)), time.Second))
							first, _ = leader.logs.FirstIndex()
						}
						require.Nil(t, simPut(leader, "k", "backup", time.Second))
						s.heal()
					}
					<-n.Failed()
					require.ErrorContains(t, n.Err(), errLoadFault.Error())
					_, err := n.AwaitRead(context.Background(), ReadOptions{Consistency: Stale})
					require.Error(t, err)
					require.Equal(t, n.Err(), n.Close(context.Background()), "it stops in time")
					s.crash(n.ID())
					s.start(n.ID())
					s.leader()
					s.converge()
					for _, n := range s.up() {
						v, err := simGet(n, "k", time.Second)
						require.NoError(t, err)
						require.Equal(t, "backup", v)
					}
				})
			})
		}
	}
}

// whileDropped is the fault search's pause between a drop and the load. Early in the operation, it may also make a healthy
// member fail there, and restarts it as a supervisor would.
func (r *search) whileDropped(f *loadFaults) {
	time.Sleep(r.scaled(time.Duration(r.rnd.Intn(300)) * time.Millisecond)) // virtual
	n, id := f.node, f.node.ID()
	until := r.loadFaultsUntil.Load()
	if until == nil || time.Now().After(*until) || r.rnd.Intn(2) == 0 {
		return
	}
	select {
	case r.machines[id] <- struct{}{}:
	default:
		return
	}
	if slices.Contains(r.struckBefore(), id) || r.node(id) != n || r.operation == "removal" {
		<-r.machines[id]
		return
	}
	name := "crash"
	if r.logStore == "" { // both snapshots and spools can be made unreadable
		name = oneOf(r.rnd, name, "read error")
	}
	r.t.Logf("%s on %s between the drop and the load", name, id)
	r.allowErrors(id, errLoadFault.Error())
	r.lastLoadFault.Store(time.Now().UnixNano())
	r.restarting.Go(func() {
		defer func() { <-r.machines[id] }()
		<-n.Done()
		r.crash(id)
		r.start(id)
	})
	loadFailures[name](f)
}
