package serve

import (
	"bytes"
	"encoding/json"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/logqueue"
	"trivet/internal/server/gate"
)

func TestRecordsGoToTheMainLogWhileTheAuditFileFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var main bytes.Buffer
		reader, file := io.Pipe()
		audit := slog.New(slog.NewJSONHandler(newAuditOutput(file, cli.NewLogger(&main, "error", "text")), nil))
		began := time.Now()
		for range 10 {
			audit.Info("while-blocked")
		}
		require.Equal(t, auditTimeout, time.Since(began), "only the first request waits")
		require.Equal(t, 10, strings.Count(main.String(), "while-blocked"))

		read := make(chan []byte)
		go func() { text, _ := io.ReadAll(reader); read <- text }()
		synctest.Wait()
		audit.Info("while-healthy")
		require.NotContains(t, main.String(), "while-healthy")

		file.Close()
		require.Equal(t, 11, bytes.Count(<-read, []byte("while-")))
		audit.Info("while-broken")
		require.Contains(t, main.String(), "while-broken")
	})
}

func TestAuditRecordsAreKeptWhenTheLogQueueDropsOrdinaryLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader, stderr := io.Pipe()
		p := &process{serveFlags: &serveFlags{logLevel: &cli.Choice{Value: "debug"}, logFormat: &cli.Choice{Value: "json"}}}
		p.openLog(logqueue.New(stderr))
		for range 3 {
			p.log.Info(strings.Repeat("x", 1<<20))
		}
		gate.NewAudit(nil, p.log.With("node", "n1"), "n1").Write(t.Context(), gate.Record{Path: "/v1/tokens"})

		var merged struct {
			Lines int
			Path  string
		}
		lines := json.NewDecoder(reader)
		for range 3 {
			require.NoError(t, lines.Decode(&merged))
		}
		require.Equal(t, 2, merged.Lines)
		require.Equal(t, "/v1/tokens", merged.Path)
	})
}

func TestTheFirstRecordAfterATornLineStartsANewLine(t *testing.T) {
	for before, want := range map[string]string{"": "a\nb\n", "whole\n": "whole\na\nb\n", "to": "to\na\nb\n"} {
		path := filepath.Join(t.TempDir(), "audit")
		require.NoError(t, os.WriteFile(path, []byte(before), 0o600))
		var file auditFile
		require.NoError(t, file.open(path))
		for _, record := range []string{"a\n", "b\n"} {
			_, err := io.WriteString(&file, record)
			require.NoError(t, err)
		}
		file.replace(nil, false)
		got, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Equal(t, want, string(got))
	}
}
