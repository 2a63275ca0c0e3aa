package main

import (
	"bytes"
	"cmp"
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

func TestReferencePageMatchesTheCommands(t *testing.T) {
	const path = "../../docs/reference/cli.md"
	intro, err := os.ReadFile("testdata/reference-intro.md")
	require.NoError(t, err)
	page := bytes.NewBuffer(intro)
	root := newRoot()
	groups := sharedFlags(t, root)
	for _, g := range groups {
		fmt.Fprintf(page, "\n### %s\n", g.name)
		writeFlags(page, g.rows)
	}
	writeReference(page, root, groups)
	if *updateReference {
		require.NoError(t, os.WriteFile(path, page.Bytes(), 0o644))
	}
	current, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, page.String(), string(current), "run go test ./cmd/trivet -run TestReference -update-reference")
}

// A flagGroup is a set of flags that several commands have, and that the reference describes once.
type flagGroup struct {
	name string
	rows []string
}

func sharedFlags(t *testing.T, root *cobra.Command) []flagGroup {
	rowsOf := func(command string, flags ...string) (rows []string) {
		cmd, _, err := root.Find([]string{command})
		require.NoError(t, err)
		for _, name := range flags {
			f := cmd.Flags().Lookup(name)
			require.NotNil(t, f, "trivet %s --%s", command, name)
			rows = append(rows, flagRow(f))
		}
		return rows
	}
	connection := &cobra.Command{}
	connect.AddConnectionFlags(connection)
	return []flagGroup{
		{"Connection", flagRows(connection)},
		{"JSON", rowsOf("get", "json")},
		{"Consistency", rowsOf("get", "consistency", "max-staleness", "min-revision")},
		{"Guard", rowsOf("put", "guard")},
		{"S3", rowsOf("restore", "s3-endpoint", "s3-region", "s3-path-style")},
	}
}

func containsRows(rows, wanted []string) bool {
	return !slices.ContainsFunc(wanted, func(row string) bool { return !slices.Contains(rows, row) })
}

// usualFlags are the groups that the introduction gives as the default.
const usualFlags = "[Connection](#connection), [JSON](#json)"

// writeReference documents cmd and its subcommands. A link replaces each group of flags that a command has in full.
func writeReference(w io.Writer, cmd *cobra.Command, shared []flagGroup) {
	fmt.Fprintf(w, "\n## %s\n\n", cmd.CommandPath())
	if usage := strings.TrimSuffix(cmd.UseLine(), " [flags]"); usage != cmd.CommandPath() && !strings.HasSuffix(usage, " COMMAND") {
		fmt.Fprintf(w, "`%s`\n\n", usage)
	}
	if strings.Contains(cmd.Long, "\n ") || strings.ContainsAny(cmd.Long, "*<[`\\$") { // Markdown would change it
		fmt.Fprintf(w, "```text\n%s\n```\n", cmd.Long)
	} else {
		fmt.Fprintln(w, cmd.Long)
	}
	if cmd.HasExample() {
		fmt.Fprintf(w, "\nExamples:\n\n```text%s\n```\n", strings.ReplaceAll("\n"+cmd.Example, "\n  ", "\n"))
	}
	rows := flagRows(cmd)
	var links []string
	for _, g := range shared {
		if containsRows(rows, g.rows) {
			links = append(links, fmt.Sprintf("[%s](#%s)", g.name, strings.ToLower(g.name)))
			rows = slices.DeleteFunc(rows, func(row string) bool { return slices.Contains(g.rows, row) })
		}
	}
	if list := cmp.Or(strings.Join(links, ", "), "none"); list != usualFlags && (len(links) > 0 || !cmd.HasSubCommands() || strings.Contains(cmd.Use, " --")) {
		fmt.Fprintf(w, "\nShared flags: %s.\n", list)
	}
	writeFlags(w, rows)
	subs := slices.DeleteFunc(slices.Clone(cmd.Commands()), func(c *cobra.Command) bool { return !c.IsAvailableCommand() })
	if len(subs) > 0 {
		var names []string
		for _, sub := range subs {
			names = append(names, fmt.Sprintf("[%s](#%s)", sub.Name(), manName(sub)))
		}
		fmt.Fprintf(w, "\nCommands: %s.\n", strings.Join(names, ", "))
	}
	for _, sub := range subs {
		writeReference(w, sub, shared)
	}
}

func writeFlags(w io.Writer, rows []string) {
	if len(rows) > 0 {
		fmt.Fprint(w, "\n", strings.Join(rows, ""))
	}
}

func flagRows(cmd *cobra.Command) (rows []string) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			rows = append(rows, flagRow(f))
		}
	})
	return rows
}

func flagRow(f *pflag.Flag) string {
	kind, usage := pflag.UnquoteUsage(f)
	name, mark := strings.TrimSpace("--"+f.Name+" "+kind), ""
	if f.Shorthand != "" {
		name = "-" + f.Shorthand + ", " + name
	}
	if !cli.HasEnv(f) {
		mark = "†"
	}
	if value := strings.Trim(f.DefValue, "[]"); value != "" && value != "false" && !strings.Contains(usage, "(default") {
		usage += " (default: `" + value + "`)"
	}
	return fmt.Sprintf("- `%s`%s: %s\n", name, mark, usage)
}
