package haproxy

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A new instance receives requests, a draining one only finishes its own, and one that leaves frees its slot.
func TestTrafficAndSlotsTrackInstancesThatJoinDrainAndLeave(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, nil)
	x, y := startBackend(t, "x"), startBackend(t, "yy")
	f := b.follow()
	f.tell(exists)
	name, _ := b.get("/")
	require.Equal(t, "503 Service Unavailable", name)
	f.tell(x.key("ready"))
	require.Equal(t, map[string]int{"x": 4}, b.countResponders(4))
	f.tell(y.key("ready"))
	require.Equal(t, map[string]int{"x": 4, "yy": 4}, b.countResponders(8))

	responded := make(chan string, 1)
	f.tell(y.key("draining"))
	f.tell(x.key("ready"), y.key("ready"))
	f.tell(y.key("draining"))
	go func() {
		name, _ := b.get("/slow")
		responded <- name
	}()
	await(t, x.began)
	f.tell(x.key("draining"), y.key("ready"))
	require.Equal(t, map[string]int{"yy": 4}, b.countResponders(4))
	f.say(x.key("drained"))
	f.tell(x.gone())
	f.again()
	x.finish <- struct{}{}
	require.Equal(t, "x", await(t, responded))
	for b.slot("s1").mode != off {
		f.again()
	}
	require.Equal(t, ready, b.slot("s2").mode)
}

func (b *balancer) slot(name string) server {
	_, replies, err := socket{b.settings.Socket}.run(b.t.Context(), "show servers state")
	require.NoError(b.t, err)
	for _, s := range parseStates(replies[0].text).slots("back", "s") {
		if s.name == name {
			return s
		}
	}
	b.t.Fatalf("no slot %s in %s", name, replies[0].text)
	return server{}
}

// A reload keeps the slots, and the Follower repairs them after a restart that lost the state file.
func TestSlotsSurviveAnHAProxyReloadAndRestart(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, nil)
	x, y := startBackend(t, "x"), startBackend(t, "yy")
	f := b.follow()
	f.tell(exists, x.key("ready"))
	f.stop() // only the state file can restore the slots
	b.reload()
	require.Equal(t, map[string]int{"x": 4}, b.countResponders(4))

	f = b.follow()
	f.tell(exists, x.key("ready"), y.key("ready"))
	b.reload()
	f.again()
	f.tell(x.gone())
	require.Equal(t, map[string]int{"yy": 4}, b.countResponders(4))

	program := b.process.Path
	b.stop()
	require.NoError(t, os.Remove(b.settings.StateFile))
	b.start(program)
	f.again()
	f.await()
	require.Equal(t, map[string]int{"yy": 4}, b.countResponders(4))
}

// A restarted Follower leaves correct slots unchanged.
func TestARestartedFollowerKeepsCorrectSlots(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, nil)
	x, y := startBackend(t, "x"), startBackend(t, "yy")
	f := b.follow()
	f.tell(exists, x.key("ready"), y.key("ready"))
	f.tell(x.gone()) // a fresh assignment would move y to the first slot
	f.stop()
	before := b.slot("s2")
	f = b.follow()
	f.tell(exists, y.key("ready"))
	require.Equal(t, before, b.slot("s2"))
	require.NotEqual(t, ready, b.slot("s1").mode)
	f.stop()
	require.Contains(t, f.log.String(), "server=back/s2")
}

// An external change to a slot is reverted. A weight that the balancing algorithm rejects causes only a
// warning.
func TestExternalSlotChangesAreReverted(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, nil)
	b.edit("balance roundrobin", "balance static-rr")
	x := startBackend(t, "x")
	f := b.follow()
	heavy := x.key("ready")
	heavy.Value = bytes.Replace(heavy.Value, []byte(`"weight":1`), []byte(`"weight":5`), 1)
	f.tell(exists, heavy)
	require.Equal(t, map[string]int{"x": 2}, b.countResponders(2))
	_, replies, err := socket{b.settings.Socket}.run(t.Context(), "set server back/s1 state maint")
	require.NoError(t, err)
	require.NoError(t, replies[0].err())
	for b.slot("s1").mode != ready {
		f.again()
	}
	f.stop()
	require.Contains(t, f.log.String(), "the weights of the instances have no effect")
}

// The last instances keep receiving traffic, even if the pool is deleted, until another one is ready.
func TestTheLastInstancesKeepTrafficUntilAnotherIsReady(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, nil)
	x, y := startBackend(t, "x"), startBackend(t, "yy")
	f := b.follow()
	f.tell(exists, x.key("ready"), y.key("ready"))
	f.tell(Key{Name: "settings"}, x.gone(), y.gone())
	require.Equal(t, map[string]int{"x": 2, "yy": 2}, b.countResponders(4))
	f.tell(exists)
	require.Equal(t, map[string]int{"x": 2, "yy": 2}, b.countResponders(4))
	z := startBackend(t, "zzz")
	f.tell(z.key("ready"))
	require.Equal(t, map[string]int{"zzz": 4}, b.countResponders(4))
}

// Instances without a slot are logged, and get the next one that becomes free.
func TestAnInstanceWithoutASlotGetsTheNextFreeOne(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, func(s *Settings) { s.Slots = 2 })
	f := b.follow()
	var all []*backend
	keys := []Key{exists}
	for i := range 3 {
		all = append(all, startBackend(t, strings.Repeat("x", i+1)))
		keys = append(keys, all[i].key("ready"))
	}
	f.tell(keys...)
	require.Equal(t, map[string]int{"x": 2, "xx": 2}, b.countResponders(4))
	f.tell(all[0].gone())
	require.Equal(t, map[string]int{"xx": 2, "xxx": 2}, b.countResponders(4))
	f.stop()
	require.Contains(t, f.log.String(), "without=1 needed=3")
}

// A request that an instance aborts is retried on another, with the same idempotency key. A request in flight
// completes if its instance has only left the pool.
func TestRequestsToARemovedInstanceCompleteOrAreRetried(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, func(s *Settings) { s.RetryBroken = true })
	x, y := startBackend(t, "x"), startBackend(t, "yy")
	f := b.follow()
	for _, dies := range []bool{true, false} {
		f.tell(exists, x.key("ready"), y.key("draining"))
		responded := make(chan string, 1)
		go func() {
			name, said := b.get("/slow", "Idempotency-Key", fmt.Sprint("key-", dies))
			responded <- name + ": " + said
		}()
		await(t, x.began)
		f.tell(x.gone(), y.key("ready"))
		by := x
		if dies {
			x.CloseClientConnections()
			await(t, y.began)
			by = y
		}
		by.finish <- struct{}{}
		require.Equal(t, fmt.Sprintf("%s: a body  key-%v", by.name, dies), await(t, responded))
	}
}

// A request goes to the owner of its key's partition, with that ownership's token.
func TestRequestsAreRoutedToThePartitionOwner(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, func(s *Settings) { s.Key = "req.hdr(X-Key)" })
	x, y := startBackend(t, "x"), startBackend(t, "yy")
	f := b.follow()
	// CRC-32 of "a" is 0xe8b7be43.
	const partition = 0x43
	owned := func(by string, token int) Key {
		return Key{fmt.Sprint("partitions/", partition), fmt.Appendf(nil, `{"owner":%q,"token":%d,"state":"owned"}`, by, token)}
	}
	expect := func(owner, guard string) {
		t.Helper()
		for range 3 {
			name, said := b.get("/", "X-Key", "a", "Trivet-Owner", "p/67=1")
			require.Equal(t, owner, name)
			require.Equal(t, "a body "+guard+" ", said)
		}
	}
	expectRefusal := func() {
		t.Helper()
		status, _ := b.get("/", "X-Key", "a", "Trivet-Owner", "p/67=1")
		require.Equal(t, "503 Service Unavailable", status)
	}
	f.tell(exists, x.key("ready"), y.key("ready"), owned("x", 7))
	expect("x", "p/67=7")
	f.tell(owned("yy", 8))
	expect("yy", "p/67=8")
	// A draining instance keeps the partitions that it has not released.
	f.tell(y.key("draining"))
	expect("yy", "p/67=8")
	f.tell(Key{Name: fmt.Sprint("partitions/", partition)})
	expectRefusal()

	// Recreate the pool with ten partitions, without changing the configuration.
	f.tell(owned("x", 9))
	f.tell(Key{Name: "settings"})
	expectRefusal()
	f.tell(Key{"settings", []byte(`{"partitions":10}`)},
		Key{fmt.Sprint("partitions/", 0xe8b7be43%10), []byte(`{"owner":"yy","token":10,"state":"owned"}`)})
	expect("yy", "p/7=10")
	b.reload()
	expect("yy", "p/7=10")
	f.tell(exists)

	// A large change replaces the whole map, which a reload then reads from the file.
	keys := make([]Key, 0, 256)
	for n := range 256 {
		keys = append(keys, Key{fmt.Sprint("partitions/", n), fmt.Appendf(nil, `{"owner":"x","token":%d,"state":"owned"}`, 100+n)})
	}
	f.tell(keys...)
	expect("x", "p/67=167")
	f.stop()
	b.reload()
	expect("x", "p/67=167")
}

func TestAPartitionMapOutsideMapDirCausesAWarning(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, func(s *Settings) { s.Key = "req.hdr(X-Key)" })
	for dir, warns := range map[string]bool{b.settings.MapDir: false, "": true, t.TempDir(): true} {
		b.settings.MapDir = dir
		f := b.follow()
		f.stop()
		require.Equal(t, warns, strings.Contains(f.log.String(), "not being updated"), "%q: %s", dir, f.log)
	}
}

// A supervisor may start the follower just as HAProxy is reloaded, so that two processes respond in turn.
func TestTheFollowerStartsDuringAReload(t *testing.T) {
	t.Parallel()
	old, next := startBalancer(t, nil), startBalancer(t, nil)
	path := filepath.Join(old.dir, "both.sock")
	l, err := net.Listen("unix", path)
	require.NoError(t, err)
	defer l.Close()
	go func() {
		for to := old; ; to = next {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			if process, err := net.Dial("unix", to.settings.Socket); err == nil {
				go io.Copy(process, conn)
				io.Copy(conn, process)
				process.Close()
			}
			conn.Close()
		}
	}()
	f := New(Config{Socket: path, Backends: old.settings.Backends, Log: slog.New(slog.DiscardHandler)})
	require.NoError(t, f.Open(t.Context()))
	require.Equal(t, next.process.Process.Pid, f.processes.current.pid)
}
