package serve

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/cmd/trivet/internal/cli"
)

// Common mistakes in the service's environment file get specific errors.
func TestMistakesInTheEnvironmentFileGetSpecificErrors(t *testing.T) {
	file := filepath.Join(t.TempDir(), "trivet.env")
	for _, c := range []struct {
		name, text string
		env        map[string]string
		err        string
	}{
		{name: "all is well", env: map[string]string{"TRIVET_ID": "n1"}},
		{name: "nothing is set", text: "#TRIVET_ID=n1\n", err: "TRIVET_ID is not set: set it in " + file},
		{name: "a byte order mark", text: "\uFEFFTRIVET_ID=n1\n", err: "begins with a byte order mark"},
		{name: "UTF-16", text: "\xFF\xFEI\x00", err: "is not UTF-8 text"},
		{name: "a line for a shell", text: "# mine\nexport TRIVET_ID=n1\n", err: `without the word export: "export TRIVET_ID=n1"`},
		{name: "quotes that are kept", env: map[string]string{"TRIVET_ID": "n1", "TRIVET_DATA": `"/srv/trivet"`}, err: "TRIVET_DATA: the value is enclosed in quotes: write TRIVET_DATA=/srv/trivet"},
		{name: "quotes around an audited prefix", env: map[string]string{"TRIVET_ID": "n1", "TRIVET_AUDIT_PREFIX": `'carts/'`}, err: "write TRIVET_AUDIT_PREFIX=carts/"},
		{name: "a comment behind an audited prefix", env: map[string]string{"TRIVET_ID": "n1", "TRIVET_AUDIT_PREFIX": "carts/ # the shop"}, err: "write TRIVET_AUDIT_PREFIX=carts/,"},
		{name: "an audited prefix in double quotes", env: map[string]string{"TRIVET_ID": "n1", "TRIVET_AUDIT_PREFIX": `"a, #b/"`}},
		{name: "a comment behind", env: map[string]string{"TRIVET_ID": "n1 # the first"}, err: "TRIVET_ID: its value has a comment in it: write TRIVET_ID=n1,"},
		{name: "a token in quotes", env: map[string]string{"TRIVET_ID": "n1", "TRIVET_CLUSTER_TOKEN": `"a"`}},
		{name: "another service, without flags", env: map[string]string{"TRIVET_DATA": ""}},
		{name: "no systemd", env: map[string]string{"INVOCATION_ID": ""}},
	} {
		t.Run(c.name, func(t *testing.T) {
			require.NoError(t, os.WriteFile(file, []byte(c.text), 0o600))
			t.Setenv("INVOCATION_ID", "5d2f")
			t.Setenv("TRIVET_DATA", "/var/lib/trivet") // the unit sets it
			for name, value := range c.env {
				t.Setenv(name, value)
			}
			cmd := New()
			require.NoError(t, cli.ApplyEnv(cmd))
			err := checkSettings(cmd, file)
			if c.err == "" {
				require.NoError(t, err)
				return
			}
			require.ErrorContains(t, err, c.err)
		})
	}
}
