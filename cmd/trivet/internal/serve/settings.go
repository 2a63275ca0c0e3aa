package serve

import (
	"bytes"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"trivet/cmd/trivet/internal/cli"
	"trivet/internal/textfile"
)

// serviceSettings is the environment file of the packaged systemd service (deploy/systemd/trivet.env).
const serviceSettings = "/etc/trivet/trivet.env"

// checkSettings detects common mistakes in environment files. file is the environment file of the systemd
// service.
func checkSettings(cmd *cobra.Command, file string) (err error) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		name := cli.EnvName(f.Name)
		value := os.Getenv(name)
		// Nothing else would reject a mistyped audit prefix. In that list, double quotes are part of the syntax.
		literal := f.Value.String() == value || f.Name == "audit-prefix" && !cli.OnCommandLine(cmd, f.Name) && !strings.Contains(value, `"`)
		if err != nil || len(value) < 2 || !literal || f.Name == "cluster-token" { // the cluster token may be any text
			return
		}
		if strings.ContainsRune(`"'`, rune(value[0])) && value[len(value)-1] == value[0] { // docker --env-file does not strip quotes
			err = cli.Failf(cli.ExitUsage, "environment variable %s: the value is enclosed in quotes: write %s=%s", name, name, value[1:len(value)-1])
		}
		if before, _, found := strings.Cut(value, " #"); found {
			err = cli.Failf(cli.ExitUsage, "environment variable %s: its value has a comment in it: write %s=%s, and the comment on a line of its own", name, name, strings.TrimSpace(before))
		}
	})
	if err != nil || cmd.Flags().Changed("id") || !cmd.Flags().Changed("data") || os.Getenv("INVOCATION_ID") == "" {
		return err
	}
	text, rerr := os.ReadFile(file)
	if rerr != nil {
		return cli.Failf(cli.ExitUsage, "TRIVET_ID is not set, and the settings of the service cannot be read: %w", rerr)
	}
	return cli.Failf(cli.ExitUsage, "TRIVET_ID is not set: set it in %s%s", file, hiddenLine(text))
}

// hiddenLine explains why systemd may have ignored a line of the environment file with the given text. The
// result is a suffix for an error message, or "" if no cause is found.
func hiddenLine(text []byte) string {
	switch plain, err := textfile.Decode(text); {
	case bytes.HasPrefix(text, []byte{0xEF, 0xBB, 0xBF}):
		return ", which begins with a byte order mark that hides its first line: save it as UTF-8 without one"
	case err != nil || !bytes.Equal(plain, text):
		return ", which is not UTF-8 text: save it as UTF-8"
	}
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(strings.TrimSpace(line), "export ") {
			return fmt.Sprintf(", without the word export: %q is ignored", strings.TrimSpace(line))
		}
	}
	return ""
}
