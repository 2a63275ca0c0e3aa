package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/semaphore"

	"trivet/client"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/store"
	"trivet/trivettest"
)

// around returns CSV with a line in the middle of many, which is line 501.
func around(line string) string {
	var text strings.Builder
	for i := range 1000 {
		if i == 500 {
			text.WriteString(line + "\n")
		}
		fmt.Fprintf(&text, "k%d,1\n", i)
	}
	return text.String()
}

// loadInto runs trivet load, and returns its exit status, its error and how many keys the cluster then has.
func loadInto(t *testing.T, cluster *trivettest.Cluster, path, stdin string) (status int, said string, keys uint64) {
	t.Helper()
	var stderr strings.Builder
	status = run(t.Context(), []string{"load", path, "--endpoints", cluster.Endpoints()[0]}, strings.NewReader(stdin), io.Discard, &stderr)
	counted, err := cluster.Client().Count(t.Context(), client.All())
	require.NoError(t, err)
	return status, stderr.String(), counted
}

func TestAFileWithSomethingTooLongChangesNothing(t *testing.T) {
	cluster, path := trivettest.Start(t, trivettest.Nodes(1)), filepath.Join(t.TempDir(), "keys.csv")
	for why, line := range map[string]string{
		"the key has":   strings.Repeat("k", store.MaxKeyBytes+1) + ",1",
		"the value has": "long," + strings.Repeat("v", store.DefaultMaxValueBytes+1),
	} {
		require.NoError(t, os.WriteFile(path, []byte(around(line)), 0o600))
		status, said, keys := loadInto(t, cluster, path, "")
		require.Equal(t, exitUsage, status, said)
		require.Regexp(t, "keys.csv: line 501: .*"+why+".*nothing was loaded", said)
		require.Equal(t, 1, strings.Count(said, "trivet: "), said)
		require.Zero(t, keys)
	}
}

func TestALoadThatFailsCountsItsKeys(t *testing.T) {
	cluster := trivettest.Start(t, trivettest.Nodes(1))
	status, said, keys := loadInto(t, cluster, "-", around("long,"+strings.Repeat("v", store.DefaultMaxValueBytes+1)))
	require.Equal(t, exitUsage, status, said)
	require.Contains(t, said, fmt.Sprintf("--max-value of the nodes sets that; %d keys were loaded; once that is corrected", keys))
}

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
		status, said := explain(newRoot(), l.run(t.Context(), in, 0))
		require.Equal(t, exitUsage, status, said)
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
		status, said := explain(newRoot(), l.run(ctx, in, 0))
		require.Equal(t, exitUnknown, status, said)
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
		var failed *exitError
		require.ErrorAs(t, err, &failed)
		require.Equal(t, exitUnserved, failed.status)
	})
}

// inMemoryLoad calls f with a cluster in virtual time.
func inMemoryLoad(t *testing.T, f func(*testing.T, *trivettest.Cluster, *fileLoad)) {
	synctest.Test(t, func(t *testing.T) {
		cluster := trivettest.Start(t, trivettest.Nodes(1), trivettest.InMemory())
		f(t, cluster, &fileLoad{c: cluster.Client(), held: semaphore.NewWeighted(maxWaitingBytes), progress: newProgress(io.Discard, "")})
	})
}
