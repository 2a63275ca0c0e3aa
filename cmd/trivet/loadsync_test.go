package main

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/internal/testing/longtest"
)

// sourceRow is a row of the database that a team moves off. Email and Rank are unique.
type sourceRow struct {
	ID    int    `json:"id"`
	Email string `json:"email"`
	Rank  int    `json:"rank"`
	Note  string `json:"note"`
}

type sourceTable struct {
	*rand.Rand
	rows   []sourceRow
	lastID int
}

// edit inserts, updates and deletes rows, and moves unique values among them in chains and cycles of any length.
func (s *sourceTable) edit() {
	for range 200 + s.IntN(300) {
		s.lastID++
		s.rows = append(s.rows, sourceRow{ID: s.lastID, Email: fmt.Sprint(s.lastID, "@example.com"), Rank: s.lastID})
	}
	for _, change := range []func(a, b *sourceRow){
		func(a, b *sourceRow) { a.Email, b.Email = strings.ToUpper(b.Email), strings.ToLower(a.Email) },
		func(a, b *sourceRow) { a.Rank, b.Rank = b.Rank, a.Rank },
		func(a, _ *sourceRow) { a.Note = strings.Repeat("é\"\n<", s.IntN(80)) },
	} {
		order, step := s.Perm(len(s.rows)), 1+s.IntN(2)
		for i, end := 1, s.IntN(len(order)); i < end; i += step {
			change(&s.rows[order[i-1]], &s.rows[order[i]])
		}
	}
	s.Shuffle(len(s.rows), func(i, j int) { s.rows[i], s.rows[j] = s.rows[j], s.rows[i] })
	s.rows = s.rows[s.IntN(len(s.rows)/2):]
}

// export writes the rows to a file, and returns the documents that they should become.
func (s *sourceTable) export(t *testing.T, path, prefix string) map[string]string {
	var text []byte
	documents := map[string]string{}
	for _, row := range s.rows {
		line, err := json.Marshal(row)
		require.NoError(t, err)
		text, documents[fmt.Sprint(prefix, row.ID)] = append(append(text, line...), '\n'), string(line)
	}
	require.NoError(t, os.WriteFile(path, text, 0o600))
	return documents
}

// differencesFrom returns what load --compare should list.
func differencesFrom(t *testing.T, c *client.Client, prefix string, want map[string]string) string {
	kinds := map[string]string{}
	for key := range want {
		kinds[key] = "missing"
	}
	for item, err := range c.List(t.Context(), client.Prefix(prefix)) {
		require.NoError(t, err)
		switch want[item.Key] {
		case string(item.Value):
			delete(kinds, item.Key)
		case "":
			kinds[item.Key] = "extra"
		default:
			kinds[item.Key] = "changed"
		}
	}
	var list strings.Builder
	for _, key := range slices.Sorted(maps.Keys(kinds)) {
		fmt.Fprintf(&list, "%s\t%s\n", kinds[key], key)
	}
	return list.String()
}

// interruptAfter runs cmd, and signals it once it has changed so many keys under the prefix.
func interruptAfter(t *testing.T, c *client.Client, prefix string, cmd *exec.Cmd, keys int, signal os.Signal) {
	from := c.Revision() + 1
	require.NoError(t, cmd.Start())
	running, exited := context.WithCancel(t.Context())
	go func() {
		defer exited()
		_ = cmd.Wait() // the caller examines the status
	}()
	for frame, err := range c.Watch(running, client.Prefix(prefix), client.FromRevision(from)) {
		if keys -= len(frame.Events); err != nil || keys <= 0 {
			break
		}
	}
	_ = cmd.Process.Signal(signal) // it may have finished
	<-running.Done()
}

func TestSyncConvergesOnASecuredClusterDespiteInterruptions(t *testing.T) {
	longtest.Skip(t)
	cluster := newTestCluster(t)
	admin, roots := cluster.makeCerts(t)
	cluster.certs = filepath.Dir(admin)
	cluster.startAll()
	c, err := client.Open(t.Context(), client.Config{Endpoints: cluster.URLs(), TLS: roots, TokenFile: filepath.Join(admin, "token"), Timeout: deadline})
	require.NoError(t, err)
	defer c.Close()

	interrupted := 0
	for seed := range uint64(3) {
		dir, prefix, table := t.TempDir(), fmt.Sprint("users", seed, "/"), sourceTable{Rand: rand.New(rand.NewPCG(seed, 0))}
		for i, field := range []client.IndexField{{Field: "/email", FoldASCII: true}, {Field: "/rank", Type: client.IndexDecimal}} {
			_, err := c.CreateIndex(t.Context(), fmt.Sprint("unique", seed, "-", i), client.IndexSpec{Prefix: prefix, Unique: true, Fields: []client.IndexField{field}})
			require.NoError(t, err)
		}
		for _, permission := range []string{"read", "write"} {
			cluster.command(t, filepath.Join(dir, permission), "token", "create", fmt.Sprint(permission, seed), "--"+permission, prefix, "--certs", admin)
		}
		load := func(permission string, flags ...string) *exec.Cmd {
			cmd := exec.CommandContext(t.Context(), "trivet", append([]string{
				"load", "rows", "--key", prefix + "{id}", "--token-file", permission, "--ca", filepath.Join(admin, "ca.crt"),
				"--endpoints", cluster.url((cluster.leader() + 1) % 3), "--timeout", deadline.String(),
			}, flags...)...)
			cmd.Dir = dir
			return cmd
		}
		compare := func(status int, want string) {
			cmd := load("read", "--compare")
			out, _ := cmd.Output()
			require.Equal(t, status, cmd.ProcessState.ExitCode(), "seed %d", seed)
			listed, _, _ := strings.Cut(string(out), "prefix ")
			require.Equal(t, want, listed, "seed %d", seed)
		}
		for range 4 {
			table.edit()
			want := table.export(t, filepath.Join(dir, "rows"), prefix)
			sync := []string{"--sync", "--yes", "--expect-rows", fmt.Sprint(len(want))}
			compare(cli.ExitNo, differencesFrom(t, c, prefix, want))
			for range table.IntN(4) {
				cmd, left := load("write", sync...), strings.Count(differencesFrom(t, c, prefix, want), "\n")
				interruptAfter(t, c, prefix, cmd, 1+int(table.Float64()*float64(left)), []os.Signal{os.Kill, os.Interrupt}[table.IntN(2)])
				if differencesFrom(t, c, prefix, want) != "" {
					require.False(t, cmd.ProcessState.Success(), "seed %d", seed)
					interrupted++
				}
			}
			out, err := load("write", sync...).CombinedOutput()
			if strings.Contains(string(out), "changed after it was compared") { // a killed process still had a write in flight
				out, err = load("write", sync...).CombinedOutput()
			}
			require.NoError(t, err, "seed %d: %s", seed, out)
			require.Empty(t, differencesFrom(t, c, prefix, want), "seed %d", seed)
			compare(cli.ExitDone, "")
		}
	}
	t.Logf("%d syncs were interrupted part way", interrupted)
	require.NotZero(t, interrupted)
}
