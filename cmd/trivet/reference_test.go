package main

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
)

var updateReference = flag.Bool("update-reference", false, "regenerate docs/reference/cli.md")

func TestReferenceIsCurrent(t *testing.T) {
	const path = "../../docs/reference/cli.md"
	intro, err := os.ReadFile("testdata/reference-intro.md")
	require.NoError(t, err)
	page := bytes.NewBuffer(intro)
	shared := &cobra.Command{}
	connect.AddConnectionFlags(shared)
	writeFlagTable(page, flagRows(shared))
	writeReference(page, newRoot(), flagRows(shared))
	if *updateReference {
		require.NoError(t, os.WriteFile(path, page.Bytes(), 0o644))
	}
	current, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, page.String(), string(current), "run go test ./cmd/trivet -run TestReference -update-reference")
}

// writeReference documents cmd and its subcommands, replacing the shared flag rows with a link.
func writeReference(w io.Writer, cmd *cobra.Command, shared []string) {
	fmt.Fprintf(w, "\n## %s\n\n```text\n%s\n\n%s\n", cmd.CommandPath(), cmd.UseLine(), cmd.Long)
	if cmd.HasExample() {
		fmt.Fprintf(w, "\nExamples:\n%s\n", cmd.Example)
	}
	fmt.Fprintln(w, "```")
	rows := flagRows(cmd)
	if slices.Contains(rows, shared[0]) {
		fmt.Fprintln(w, "\nAccepts the [connection flags](#connection-flags).")
		rows = slices.DeleteFunc(rows, func(row string) bool { return slices.Contains(shared, row) })
	}
	if i := slices.Index(rows, "| `--json` | `TRIVET_JSON` |  | print JSON instead of text |\n"); i >= 0 {
		fmt.Fprintln(w, "\nAccepts `--json`.")
		rows = slices.Delete(rows, i, i+1)
	}
	writeFlagTable(w, rows)
	subs := slices.DeleteFunc(slices.Clone(cmd.Commands()), func(c *cobra.Command) bool { return !c.IsAvailableCommand() })
	if len(subs) > 0 {
		fmt.Fprintln(w, "\n| Command | Description |\n| --- | --- |")
	}
	for _, sub := range subs {
		fmt.Fprintf(w, "| [%s](#%s) | %s |\n", sub.Name(), manName(sub), sub.Short)
	}
	for _, sub := range subs {
		writeReference(w, sub, shared)
	}
}

func writeFlagTable(w io.Writer, rows []string) {
	if len(rows) > 0 {
		fmt.Fprint(w, "\n| Flag | Environment variable | Default | Description |\n| --- | --- | --- | --- |\n", strings.Join(rows, ""))
	}
}

func flagRows(cmd *cobra.Command) (rows []string) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		kind, usage := pflag.UnquoteUsage(f)
		name, variable, value := strings.TrimSpace("--"+f.Name+" "+kind), "", ""
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		if cli.HasEnv(f) {
			variable = "`" + cli.EnvName(f.Name) + "`"
		}
		if f.DefValue != "" && f.DefValue != "false" {
			value = "`" + strings.Trim(f.DefValue, "[]") + "`"
		}
		rows = append(rows, fmt.Sprintf("| `%s` | %s | %s | %s |\n", name, variable, value, strings.ReplaceAll(usage, "|", `\|`)))
	})
	return rows
}
