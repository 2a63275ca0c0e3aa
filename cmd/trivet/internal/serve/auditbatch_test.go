package serve

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/logqueue"
	"trivet/internal/server/gate"
	"trivet/internal/trivetpb"
)

// countedFile counts its writes, each of which would be a wait on a slow disk.
type countedFile struct {
	writes, lines atomic.Int64
	// during, if not nil, is called in each write.
	during func() error
}

func (f *countedFile) Write(p []byte) (int, error) {
	if f.during != nil {
		if err := f.during(); err != nil {
			return 0, err
		}
	}
	f.writes.Add(1)
	f.lines.Add(int64(bytes.Count(p, []byte("\n"))))
	return len(p), nil
}

// recordPuts records a request that put n keys under the prefix.
func recordPuts(t *testing.T, audit *gate.Audit, prefix string, n int) {
	var commands []*trivetpb.Command
	var results []*trivetpb.Result
	for i := range n {
		put := &trivetpb.Op{Op: &trivetpb.Op_Put{Put: &trivetpb.PutOp{Key: fmt.Append(nil, prefix, i)}}}
		commands, results = append(commands, &trivetpb.Command{Command: &trivetpb.Command_Op{Op: put}}), append(results, &trivetpb.Result{Revision: 2})
	}
	audit.ForWrites(nil, "carts/").Record(t.Context(), "caller", nil, commands, results, nil)
}

func TestARequestWaitsForTheAuditFileOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var file countedFile
		var main bytes.Buffer
		audit := gate.NewAudit(newAuditLogger(newAuditOutput(&file, cli.NewLogger(&main, "error", "text")), "info", "json"), nil, "n1")
		recordPuts(t, audit, "carts/", 10_000)
		require.Equal(t, []int64{1, 10_000}, []int64{file.writes.Load(), file.lines.Load()})
		require.Empty(t, main.String())

		file.during = func() error { return errors.New("the disk is full") }
		recordPuts(t, audit, "carts/", 512)
		require.Equal(t, 512, strings.Count(main.String(), divertedMessage))
	})
}

func TestOtherWritesDoNotWaitForTheAuditFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		unblocked := make(chan struct{})
		defer close(unblocked)
		file := countedFile{during: func() error { <-unblocked; return nil }}
		var main bytes.Buffer
		audit := gate.NewAudit(newAuditLogger(newAuditOutput(&file, cli.NewLogger(&main, "error", "text")), "info", "json"), nil, "n1")
		go recordPuts(t, audit, "carts/", 512)
		synctest.Wait()
		recordPuts(t, audit, "other/", 1)
		require.Empty(t, main.String())

		synctest.Sleep(auditTimeout)
		require.Equal(t, 512, strings.Count(main.String(), divertedMessage))
	})
}

func TestConcurrentRequestsShareWritesOfTheAuditFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const requests = 64
		var entered atomic.Int64
		file := countedFile{during: func() error { // a write lasts until all requests have had time to arrive
			for entered.Load() < requests {
				runtime.Gosched()
			}
			for range 10_000 {
				runtime.Gosched()
			}
			return nil
		}}
		audit := gate.NewAudit(newAuditLogger(newAuditOutput(&file, slog.New(slog.DiscardHandler)), "info", "json"), nil, "n1")
		var all sync.WaitGroup
		for i := range requests {
			all.Go(func() {
				if entered.Add(1); i%2 == 0 {
					recordPuts(t, audit, "carts/", 1)
				} else {
					audit.Write(t.Context(), gate.Record{Path: "/v1/tokens"})
				}
			})
		}
		all.Wait()
		require.EqualValues(t, requests, file.lines.Load())
		require.Less(t, file.writes.Load(), int64(requests/2))
	})
}

func TestALargeRequestDoesNotOverflowAHealthyMainLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stderr := countedFile{during: func() error { time.Sleep(10 * time.Microsecond); return nil }}
		queue := logqueue.New(&stderr)
		p := &process{serveFlags: &serveFlags{logLevel: &cli.Choice{Value: "info"}, logFormat: &cli.Choice{Value: "text"}}}
		p.openLog(queue)
		recordPuts(t, gate.NewAudit(nil, p.log.With("node", "n1"), "n1"), "carts/", 20_000)
		queue.Flush("")
		require.EqualValues(t, 20_000, stderr.lines.Load())
	})
}
