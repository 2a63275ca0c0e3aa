package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
)

// smallDisk mounts a tmpfs of the given size as a member's data directory, and returns a function that resizes
// it. It skips the test without permission to mount.
func (c *testCluster) smallDisk(t *testing.T, i int, size string) (resize func(size string)) {
	t.Helper()
	dir := c.data(i)
	require.NoError(t, os.Mkdir(dir, 0o700))
	if err := syscall.Mount("trivet-test", dir, "tmpfs", 0, "mode=0700,size="+size); err != nil {
		t.Skipf("a small file system cannot be mounted here: %v", err)
	}
	// Runs after the members exit, and before the directory is removed.
	c.tb.Cleanup(func() { require.NoError(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	return func(size string) {
		require.NoError(t, syscall.Mount("trivet-test", dir, "tmpfs", syscall.MS_REMOUNT, "mode=0700,size="+size))
	}
}

// acked tracks the acknowledged writes, which all have the same size.
type acked struct {
	bytes int
	keys  []string
}

// value returns the expected value of a key.
func (a *acked) value(key string) []byte {
	return bytes.Repeat([]byte(key+","), a.bytes/(len(key)+1)+1)[:a.bytes]
}

// write puts the next key.
func (a *acked) write(t *testing.T, c *client.Client, wait time.Duration) error {
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()
	key := fmt.Sprintf("full/%04d", len(a.keys))
	_, err := c.Put(ctx, key, a.value(key))
	if err == nil {
		a.keys = append(a.keys, key)
	}
	return err
}

// check verifies the acknowledged writes through one member.
func (a *acked) check(t *testing.T, c *client.Client) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), deadline)
	defer cancel()
	for _, key := range a.keys {
		item, err := c.Get(ctx, key)
		require.NoError(t, err)
		require.True(t, bytes.Equal(a.value(key), item.Value), "%s was acknowledged", key)
	}
}

// wasFull checks that a member with a full disk exited, and that its last line names the file and the cause.
func (c *testCluster) wasFull(t *testing.T, i int) {
	t.Helper()
	status, err := c.process(i).ended()
	require.NoError(t, err)
	require.Equal(t, 1, status, c.process(i).Output())
	require.Regexp(t, `(?m)^trivet: member n`+strconv.Itoa(i+1)+` took itself out of service: .*`+c.data(i)+`/raft/.*: no space left on device$`,
		c.process(i).Output())
}

// A leader with a full disk reports that and exits. The others continue without losing an acknowledged write,
// and it recovers after a restart with more space.
func TestALeaderWithAFullDiskExitsAndLosesNoWrite(t *testing.T) {
	longtest.Skip(t)
	for _, kind := range []struct{ store, size string }{{"wal", "65m"}, {"boltdb", "4m"}} {
		t.Run(kind.store, func(t *testing.T) {
			c := newTestCluster(t, "--log-store", kind.store)
			resize := c.smallDisk(t, 0, kind.size)
			c.startAll()
			ctx, cancel := context.WithTimeout(t.Context(), deadline)
			defer cancel()
			others := openAt(t, c.URLs(c.nodes[0])...)
			if c.leader() != 0 {
				_, err := others.TransferLeadership(ctx, "n1")
				require.NoError(t, err)
			}
			require.Zero(t, c.leader())

			// raft-wal has preallocated its first 64 MiB.
			writes := acked{bytes: 1 << 20}
			for c.nodes[0].Running() && len(writes.keys) < 100 {
				require.NoError(t, writes.write(t, others, deadline), "a node that stays up finds out")
			}
			c.wasFull(t, 0)
			for range 3 {
				require.NoError(t, writes.write(t, others, deadline))
			}
			for i := 1; i < 3; i++ {
				writes.check(t, openAt(t, c.url(i)))
			}

			// Restart it on the full disk, as a supervisor would. It must eventually exit again without harming
			// the others.
			c.start(0)
			for c.nodes[0].Running() && len(writes.keys) < 120 {
				require.NoError(t, writes.write(t, others, deadline))
			}
			c.wasFull(t, 0)

			resize("1g")
			c.start(0)
			c.await(0)
			writes.check(t, openAt(t, c.url(0)))
			require.NoError(t, writes.write(t, openAt(t, c.url(0)), deadline))
			writes.check(t, openAt(t, c.url(1)))
		})
	}
}

// When all disks are full, writes fail and no acknowledged one is lost. Writes resume after a restart with more
// space.
func TestNoAcknowledgedWriteIsLostWhenAllDisksFillUp(t *testing.T) {
	longtest.Skip(t)
	c := newTestCluster(t, "--log-store", "boltdb")
	var resize [3]func(string)
	for i := range resize {
		resize[i] = c.smallDisk(t, i, "4m")
	}
	c.startAll()
	all := openAt(t, c.URLs()...)
	writes := acked{bytes: 64 << 10}
	ended := func() (n int) {
		for i := range c.nodes {
			if !c.nodes[i].Running() {
				n++
			}
		}
		return n
	}
	// The last member has no quorum, so it writes nothing more.
	for ended() < 2 {
		_ = writes.write(t, all, time.Second) // the last outcomes are unknown, then writes are refused
		require.Less(t, len(writes.keys), 200, "the disks are never full")
	}
	require.Greater(t, len(writes.keys), 5)
	require.Error(t, writes.write(t, all, time.Second))
	for i := range c.nodes {
		resize[i]("1g")
		if !c.nodes[i].Running() {
			c.wasFull(t, i)
			c.start(i)
		}
	}
	for i := range c.nodes {
		c.await(i)
		writes.check(t, openAt(t, c.url(i)))
	}
	require.NoError(t, writes.write(t, all, deadline))
	for i := range c.nodes {
		writes.check(t, openAt(t, c.url(i)))
	}
}
