package backupcmd

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/semaphore"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/store"
	"trivet/trivettest"
)

// The client refuses the long key at once, while the other write is still on its way.
func TestALoadThatFailsLetsItsWritesEnd(t *testing.T) {
	inMemoryLoad(t, func(t *testing.T, cluster *trivettest.Cluster, l *fileLoad) {
		in, file := io.Pipe()
		delayed := cluster.Fail(trivettest.AnyMember, trivettest.Delay(100*time.Millisecond), trivettest.To("POST /v1/batch"))
		go func() {
			defer file.Close()
			fmt.Fprint(file, "a,1\n", strings.Repeat("\n", 64<<10)) // the reader looks so far ahead
			<-delayed
			fmt.Fprint(file, strings.Repeat("k", store.MaxKeyBytes+1), ",1\n")
		}()
		status, said := connect.Explain(&cobra.Command{}, l.run(t.Context(), in, 0))
		require.Equal(t, cli.ExitUsage, status, said)
		require.Contains(t, said, "; 1 keys were loaded; ")
	})
}

// Its input stays open and silent, and its only write is on its way.
func TestAnInterruptedLoadSaysWhatItDoesNotKnow(t *testing.T) {
	inMemoryLoad(t, func(t *testing.T, cluster *trivettest.Cluster, l *fileLoad) {
		ctx, interrupt := context.WithCancel(t.Context())
		in, file := io.Pipe()
		defer file.Close()
		delayed := cluster.Fail(trivettest.AnyMember, trivettest.Delay(100*time.Millisecond), trivettest.To("POST /v1/batch"))
		go func() {
			fmt.Fprintf(file, `{"key":"a","value":"%s"}`+"\n", strings.Repeat("v", 100))
			<-delayed
			interrupt()
		}()
		status, said := connect.Explain(&cobra.Command{}, l.run(ctx, in, 0))
		require.Equal(t, cli.ExitUnknown, status, said)
		require.Contains(t, said, "; 0 keys were loaded, and 1 more may have been; the same command loads the rest")
	})
}

func TestACheckWithoutAnAnswerHasLoadedNothing(t *testing.T) {
	inMemoryLoad(t, func(t *testing.T, cluster *trivettest.Cluster, l *fileLoad) {
		cluster.Fail(trivettest.AnyMember, trivettest.LoseAnswer(), trivettest.To("POST /v1/batch"), trivettest.Times(1000))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := l.checkLength(ctx, kvfile.Pair{Key: []byte("a")})
		require.ErrorIs(t, err, client.ErrUnknown)
		var failed *cli.ExitError
		require.ErrorAs(t, err, &failed)
		require.Equal(t, cli.ExitUnserved, failed.Status)
	})
}

// inMemoryLoad calls f with a cluster in virtual time.
func inMemoryLoad(t *testing.T, f func(*testing.T, *trivettest.Cluster, *fileLoad)) {
	synctest.Test(t, func(t *testing.T) {
		cluster := trivettest.Start(t, trivettest.Nodes(1), trivettest.InMemory())
		f(t, cluster, &fileLoad{c: cluster.Client(), held: semaphore.NewWeighted(maxWaitingBytes), progress: cli.NewProgress(io.Discard, "")})
	})
}
