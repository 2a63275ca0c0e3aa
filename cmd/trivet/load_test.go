package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/store"
	"trivet/trivettest"
)

// around returns a large CSV file with the given text as line 501.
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

var oversizedKey = strings.Repeat("k", store.MaxKeyBytes+1) + ",1"

func TestLoadWritesNothingIfItsFileHasARowThatNoClusterAccepts(t *testing.T) {
	cluster, path := trivettest.Start(t, trivettest.Nodes(1)), filepath.Join(t.TempDir(), "keys.csv")
	for why, line := range map[string]string{
		"the key is":    oversizedKey,
		"the value has": "long," + strings.Repeat("v", store.HardMaxValueBytes+1),
	} {
		require.NoError(t, os.WriteFile(path, []byte(around(line)), 0o600))
		status, said, keys := loadInto(t, cluster, path, "")
		require.Equal(t, cli.ExitUsage, status, said)
		require.Regexp(t, "keys.csv: line 501: .*"+why+".*nothing was loaded", said)
		require.Equal(t, 1, strings.Count(said, "trivet: "), said)
		require.Zero(t, keys)
	}
}

func TestLoadWritesNothingIfAPipeHasAnInvalidRow(t *testing.T) {
	cluster := trivettest.Start(t, trivettest.Nodes(1))
	status, said, keys := loadInto(t, cluster, "-", around(oversizedKey))
	require.Equal(t, cli.ExitUsage, status, said)
	require.Zero(t, keys)
}
