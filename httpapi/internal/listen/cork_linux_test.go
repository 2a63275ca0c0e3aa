package listen

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// writeCalls returns the number of write system calls made by this thread.
func writeCalls(t *testing.T) (n int) {
	text, err := os.ReadFile("/proc/thread-self/io")
	if err != nil {
		t.Skipf("the kernel does not count system calls: %v", err)
	}
	_, after, _ := bytes.Cut(text, []byte("syscw:"))
	_, err = fmt.Sscan(string(after), &n)
	require.NoError(t, err)
	return n
}

// Over TCP, corked writes take one system call, and a long one is not copied.
func TestCorkedWritesTakeOneSystemCall(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	got := make(chan []byte, 1)
	go func() {
		defer close(got)
		nc, err := l.Accept()
		if err != nil {
			return
		}
		defer nc.Close()
		all, _ := io.ReadAll(nc)
		got <- all
	}()
	nc, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	defer nc.Close()
	c := &Conn{Conn: nc, responding: true}
	long := bytes.Repeat([]byte("v"), corkBytes)

	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	const times = 10
	least := math.MaxInt // the runtime may write from this thread too, to wake another one
	for range times {
		before := writeCalls(t)
		c.Cork()
		for _, p := range [][]byte{[]byte("head"), []byte("er"), long, []byte("end")} {
			_, err := c.Write(p)
			require.NoError(t, err)
		}
		require.NoError(t, c.Uncork())
		least = min(least, writeCalls(t)-before)
	}
	require.Equal(t, 1, least)

	require.NoError(t, nc.Close())
	require.Equal(t, strings.Repeat("header"+string(long)+"end", times), string(<-got))
}
