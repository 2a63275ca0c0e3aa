package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"trivet/cmd/trivet/internal/cli"
)

// newMan returns the hidden command that generates man pages from the help texts, for packaging. Cobra's
// generator is not used, because it treats those texts as Markdown.
func newMan() *cobra.Command {
	return &cobra.Command{
		Use:     "man DIR",
		Short:   "Write a man page for each command",
		Long:    "Write a man page for each command to a directory. The output is reproducible.",
		Example: "  trivet man /usr/share/man/man1",
		Hidden:  true,
		Args:    cli.Takes(1, 1),
		RunE: cli.Action(cli.ExitNo, func(cmd *cobra.Command, args []string) error {
			return writeManPages(args[0], cmd.Root())
		}),
	}
}

func writeManPages(dir string, cmd *cobra.Command) error {
	if cmd.Hidden || cmd.Name() == "help" || cmd.Name() == "completion" {
		return nil
	}
	file, err := os.Create(filepath.Join(dir, manName(cmd)+".1"))
	if err != nil {
		return err
	}
	out := bufio.NewWriter(file)
	writeManPage(out, cmd)
	err = out.Flush()
	if cerr := file.Close(); err == nil {
		err = cerr
	}
	for _, sub := range cmd.Commands() {
		if err == nil {
			err = writeManPages(dir, sub)
		}
	}
	return err
}

func manName(cmd *cobra.Command) string { return strings.ReplaceAll(cmd.CommandPath(), " ", "-") }

// writeManPage writes a man(7) page. It omits the date to keep builds reproducible.
func writeManPage(out io.Writer, cmd *cobra.Command) {
	name := manName(cmd)
	fmt.Fprintf(out, ".TH %s 1 \"\" \"trivet %s\" \"Trivet\"\n", roff(strings.ToUpper(name)), roff(cmd.Root().Version))
	fmt.Fprintf(out, ".SH NAME\n%s \\- %s\n", roff(name), roff(cmd.Short))
	fmt.Fprintf(out, ".SH SYNOPSIS\n.B %s\n", roff(cmd.UseLine()))
	if cmd.Long != "" {
		fmt.Fprintf(out, ".SH DESCRIPTION\n%s", asWritten(cmd.Long))
	}
	if cmd.HasAvailableLocalFlags() {
		fmt.Fprint(out, ".SH OPTIONS\n")
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden {
				writeManFlag(out, f)
			}
		})
		fmt.Fprintf(out, ".SH ENVIRONMENT\nMost options can also be set in the environment, such as %s with\n.BR %s .\nThe command line takes precedence.\n",
			roff("--some-flag"), roff(cli.EnvName("some-flag")))
	}
	if cmd.HasExample() {
		fmt.Fprintf(out, ".SH EXAMPLES\n%s", asWritten(cmd.Example))
	}
	var related []string
	if cmd.HasParent() {
		related = append(related, manName(cmd.Parent()))
	}
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() && sub.Name() != "completion" {
			related = append(related, manName(sub))
		}
	}
	for i, other := range related {
		if i == 0 {
			fmt.Fprint(out, ".SH SEE ALSO\n")
		}
		fmt.Fprintf(out, ".BR %s (1)\n", roff(other))
	}
}

func writeManFlag(out io.Writer, f *pflag.Flag) {
	value, usage := pflag.UnquoteUsage(f)
	names := "--" + f.Name
	if f.Shorthand != "" {
		names = "-" + f.Shorthand + ", " + names
	}
	fmt.Fprintf(out, ".TP\n.B %s\n%s", roff(strings.TrimSpace(names+" "+value)), roff(usage))
	if f.DefValue != "" && f.DefValue != "false" {
		fmt.Fprintf(out, " (default %s)", roff(f.DefValue))
	}
	fmt.Fprintln(out)
}

// asWritten returns text as a preformatted roff block.
func asWritten(text string) string {
	var b strings.Builder
	b.WriteString(".nf\n")
	for line := range strings.Lines(strings.TrimRight(text, "\n") + "\n") {
		b.WriteString(roff(strings.TrimSuffix(line, "\n")) + "\n")
	}
	b.WriteString(".fi\n")
	return b.String()
}

var roffEscapes = strings.NewReplacer(`\`, `\e`, "-", `\-`)

// roff escapes a line of text for roff.
func roff(line string) string {
	line = roffEscapes.Replace(line)
	if strings.HasPrefix(line, ".") || strings.HasPrefix(line, "'") {
		return `\&` + line
	}
	return line
}
