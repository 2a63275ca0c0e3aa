package main

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// run runs one command line and returns its exit status. If ctx ends, that has the same effect as
// Ctrl-C.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	root := newRoot()
	endWait := func() {}
	defer func() { endWait() }()
	setUp := root.PersistentPreRunE
	root.PersistentPreRunE = func(cmd *cobra.Command, args []string) error {
		endWait = sayThatItWaits(cmd)
		return setUp(cmd, args)
	}
	root.SetArgs(negativeDelta(root, args))
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		return exitDone
	}
	status, line := explain(cmd, err)
	if line != "" {
		fmt.Fprintln(stderr, "trivet: "+line)
	}
	return status
}

// The groups of commands in the help.
const (
	groupRun  = "run"
	groupTalk = "talk"
)

func newRoot() *cobra.Command {
	root := &cobra.Command{
		Use:   "trivet",
		Short: "A replicated key-value store: shared state under a pool of stateless services",
		Long: `Trivet is the shared state under a pool of stateless service instances: a small
cluster that replicates a key-value store with Raft, takes writes and serves
reads on every node, and loses nothing that it has acknowledged.

This one binary runs nodes and talks to them. The quickest way to see it:

  trivet dev                      three nodes on this machine
  trivet put greeting hello       in another terminal
  trivet get greeting
  trivet status`,
		Version: version(),
		// run prints each error, as one line.
		SilenceErrors: true,
		SilenceUsage:  true,
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			warnOfTypos(cmd, cmd.ErrOrStderr())
			if err := applyEnv(cmd); err != nil {
				return err
			}
			warnOfPaths(cmd, cmd.ErrOrStderr())
			return nil
		},
	}
	root.SetFlagErrorFunc(func(_ *cobra.Command, err error) error {
		if strings.Contains(err.Error(), "unknown shorthand flag") {
			return fmt.Errorf(`%w; an argument that begins with a "-" comes behind a "--"`, err)
		}
		return err
	})
	root.SetVersionTemplate("{{.Version}}\n")
	root.SetUsageTemplate(usageTemplate)
	root.CompletionOptions.SetDefaultShellCompDirective(cobra.ShellCompDirectiveNoFileComp)
	root.AddGroup(
		&cobra.Group{ID: groupRun, Title: "Run nodes:"},
		&cobra.Group{ID: groupTalk, Title: "Talk to a cluster:"},
	)
	for _, cmd := range []*cobra.Command{newDev(), newServe(), newRecover(), newCert()} {
		cmd.GroupID = groupRun
		root.AddCommand(cmd)
	}
	for _, cmd := range []*cobra.Command{
		newGet(), newPut(), newDelete(), newList(), newAdd(), newTxn(), newWatch(), newLease(), newLock(), newLocks(), newPool(), newSnapshot(), newBackup(), newRestore(), newCompact(),
		newStatus(), newReady(), newDoctor(), newCluster(), newToken(), newLoad(), newBench(),
	} {
		cmd.GroupID = groupTalk
		root.AddCommand(cmd)
	}
	root.AddCommand(newVersion(), newMan())
	asTyped(root)
	return root
}

// action returns the RunE function for f. If f returns an error without an exit status, the command
// exits with the given one. Errors that occur before f come from the parsing of the command line,
// and are usage errors.
func action(status int, f func(cmd *cobra.Command, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return withStatus(status, f(cmd, args))
	}
}

// takes lets a command have from least to most arguments.
func takes(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) < least:
			return fmt.Errorf("an argument is missing: %s", cmd.UseLine())
		case len(args) > most && cmd.HasAvailableSubCommands():
			return unknownCommand(cmd, args[most])
		case len(args) > most:
			return fmt.Errorf("unexpected argument %q: %s", args[most], cmd.UseLine())
		}
		return nil
	}
}

// takesNames is takes for arguments that name something. It refuses an empty one, which is what a script gives if its
// variable is not set.
func takesNames(least, most int) cobra.PositionalArgs {
	return cobra.MatchAll(takes(least, most), func(cmd *cobra.Command, args []string) error {
		if slices.Contains(args, "") {
			return fmt.Errorf("an argument is empty: %s", cmd.UseLine())
		}
		return nil
	})
}

// unknownCommand is the error for a word that should be one of cmd's commands.
func unknownCommand(cmd *cobra.Command, word string) error {
	var names []string
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() {
			names = append(names, c.Name())
		}
	}
	meant := ""
	if near := cmd.SuggestionsFor(word); len(near) > 0 {
		meant = fmt.Sprintf("; did you mean %q?", near[0])
	}
	return fmt.Errorf("unknown command %q: %s has %s%s", word, cmd.CommandPath(), strings.Join(names, ", "), meant)
}

// takesCommand lets a command have one argument, and a command line after "--".
func takesCommand(cmd *cobra.Command, args []string) error {
	switch dash := cmd.ArgsLenAtDash(); {
	case len(args) == 0, dash == 0:
		return fmt.Errorf("an argument is missing: %s", cmd.UseLine())
	case dash < 0 || dash == len(args):
		return fmt.Errorf(`a command is missing behind a "--": %s`, cmd.UseLine())
	case dash > 1:
		return fmt.Errorf("unexpected argument %q: %s", args[1], cmd.UseLine())
	}
	return nil
}

var negativeNumber = regexp.MustCompile(`^-[0-9]+$`)

// negativeDelta makes `trivet add KEY -5` work. The flag parser would take -5 for a flag, so the
// number is moved to the end, after "--".
func negativeDelta(root *cobra.Command, args []string) []string {
	if cmd, _, err := root.Find(args); err != nil || cmd.Name() != "add" || slices.Contains(args, "--") {
		return args
	}
	i := slices.IndexFunc(args, negativeNumber.MatchString)
	if i < 0 {
		return args
	}
	moved := slices.Delete(slices.Clone(args), i, i+1)
	return append(moved, "--", args[i])
}

// usageTemplate is cobra's template in the words of this program, with a line about the
// environment.
const usageTemplate = `Usage:{{if .Runnable}}
  {{.UseLine}}{{end}}{{if .HasAvailableSubCommands}}
  {{.CommandPath}} COMMAND{{end}}{{if .HasExample}}

Examples:
{{.Example}}{{end}}{{if .HasAvailableSubCommands}}{{$cmds := .Commands}}{{range $group := .Groups}}

{{.Title}}{{range $cmds}}{{if (and (eq .GroupID $group.ID) .IsAvailableCommand)}}
  {{rpad .Name .NamePadding }} {{.Short}}{{end}}{{end}}{{end}}

{{if .Groups}}And:{{else}}Commands:{{end}}{{range $cmds}}{{if (and (eq .GroupID "") (or .IsAvailableCommand (eq .Name "help")))}}
  {{rpad .Name .NamePadding }} {{.Short}}{{end}}{{end}}{{end}}{{if .HasAvailableLocalFlags}}

Flags:
{{.LocalFlags.FlagUsages | trimTrailingWhitespaces}}{{end}}{{if .HasAvailableSubCommands}}

Use "{{.CommandPath}} COMMAND --help" for more about a command.{{else}}

Nearly every flag can be set by an environment variable too, --some-flag by
TRIVET_SOME_FLAG; a flag on the command line wins.{{end}}
`
