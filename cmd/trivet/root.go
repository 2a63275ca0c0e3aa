package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"trivet/cmd/internal/repeatedflag"
	"trivet/cmd/trivet/internal/admincmd"
	"trivet/cmd/trivet/internal/backupcmd"
	"trivet/cmd/trivet/internal/benchcmd"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/dev"
	"trivet/cmd/trivet/internal/indexcmd"
	"trivet/cmd/trivet/internal/kvcmd"
	"trivet/cmd/trivet/internal/loadcmd"
	"trivet/cmd/trivet/internal/migratecmd"
	"trivet/cmd/trivet/internal/poolcmd"
	"trivet/cmd/trivet/internal/queuecmd"
	"trivet/cmd/trivet/internal/serve"
)

// services are the long-running commands that others depend on. They must keep running if their log output
// blocks or closes.
var services = []string{"trivet serve", "trivet dev", "trivet backup run", "trivet pool haproxy", "trivet pool run", "trivet lock"}

// run runs one command line and returns its exit status. If ctx is done, that has the same effect as
// Ctrl-C.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	root := newRoot()
	endWait := func() {}
	defer func() { endWait() }()
	setUp := root.PersistentPreRunE
	root.PersistentPreRunE = func(cmd *cobra.Command, args []string) error {
		if slices.Contains(services, cmd.CommandPath()) {
			cli.QueueStderr(cmd)
		}
		endWait = cli.ReportWaiting(cmd)
		return setUp(cmd, args)
	}
	root.SetArgs(negativeDelta(root, args))
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	cmd, err := root.ExecuteContextC(ctx)
	status, line := cli.ExitDone, ""
	if err != nil {
		status, line = connect.Explain(cmd, err)
	}
	if line != "" {
		line = "trivet: " + line + "\n"
	}
	return cli.FinishStderr(cmd, line, status)
}

// addGroup adds commands that the help lists together under title.
func addGroup(root *cobra.Command, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
	for _, cmd := range commands {
		cmd.GroupID = title
		root.AddCommand(cmd)
	}
}

func newRoot() *cobra.Command {
	root := &cobra.Command{
		Use:   "trivet",
		Short: "A replicated key-value store for the shared state of stateless services",
		Long: `Trivet is a key-value store replicated with Raft. It holds the shared state of a
pool of stateless services. Every member accepts reads and writes, and
acknowledged writes are durable.

This binary is both the server and the client. To get started:

  trivet dev                      run a local three-member cluster
  trivet put greeting hello       in another terminal
  trivet get greeting
  trivet status`,
		Version: version(),
		// run prints each error, as one line.
		SilenceErrors: true,
		SilenceUsage:  true,
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			if err := repeatedflag.Check(cmd); err != nil {
				return err
			}
			if err := cli.ApplyEnv(cmd); err != nil {
				return err
			}
			return cli.CheckVariableNames(cmd, os.Environ(), connect.UsesDefaultEndpoints(cmd))
		},
	}
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		switch unknown, ok := errors.AsType[*pflag.NotExistError](err); {
		case !ok:
		case unknown.GetSpecifiedShortnames() != "":
			return fmt.Errorf(`%w; put "--" before an argument that starts with "-"`, err)
		case cmd.Name() == "load" && (strings.Contains(unknown.GetSpecifiedName(), "etcd") || unknown.GetSpecifiedName() == "once"):
			return fmt.Errorf("%w; to move keys from or to etcd, use trivet migrate", err)
		}
		return err
	})
	root.SetVersionTemplate("{{.Version}}\n")
	root.SetUsageTemplate(usageTemplate)
	root.CompletionOptions.SetDefaultShellCompDirective(cobra.ShellCompDirectiveNoFileComp)
	addGroup(root, "Server commands", dev.New(), serve.New())
	addGroup(root, "Client commands", kvcmd.NewGet(), kvcmd.NewPut(), kvcmd.NewDelete(), kvcmd.NewList(), kvcmd.NewAdd(),
		kvcmd.NewTouch(), kvcmd.NewPatch(), kvcmd.NewTxn(), indexcmd.New(), kvcmd.NewWatch())
	addGroup(root, "Jobs and coordination", queuecmd.New(), kvcmd.NewLease(), kvcmd.NewLock(), kvcmd.NewLocks(), poolcmd.New())
	addGroup(root, "Import and export", loadcmd.NewLoad(), loadcmd.NewExport(), migratecmd.New())
	addGroup(root, "Health and performance", admincmd.NewStatus(), admincmd.NewReady(), admincmd.NewDoctor(), benchcmd.New())
	addGroup(root, "Administration", admincmd.NewCluster(), admincmd.NewCert(), admincmd.NewToken(), admincmd.NewQuota(), admincmd.NewUsage(), kvcmd.NewCompact())
	addGroup(root, "Backup and recovery", backupcmd.NewSnapshot(), backupcmd.NewBackup(), backupcmd.NewRestore(), admincmd.NewRecover())
	root.AddCommand(newVersion(), newMan())
	cli.NormalizeFlags(root)
	repeatedflag.Track(root)
	return root
}

var negativeNumber = regexp.MustCompile(`^-[0-9]+$`)

// negativeDelta makes `trivet add KEY -5` work. The flag parser would treat -5 as a flag, so the number is
// moved to the end, after "--".
func negativeDelta(root *cobra.Command, args []string) []string {
	if cmd, _, err := root.Find(args); err != nil || cmd.Name() != "add" || slices.Contains(args, "--") {
		return args
	}
	for i, arg := range args {
		if negativeNumber.MatchString(arg) && (i == 0 || args[i-1] != "--min" && args[i-1] != "--max") {
			return append(slices.Delete(slices.Clone(args), i, i+1), "--", arg)
		}
	}
	return args
}

// usageTemplate is adapted from cobra's template, and adds a note about environment variables.
const usageTemplate = `Usage:{{if .Runnable}}
  {{.UseLine}}{{end}}{{if .HasAvailableSubCommands}}
  {{.CommandPath}} COMMAND{{end}}{{if .HasExample}}

Examples:
{{.Example}}{{end}}{{if .HasAvailableSubCommands}}{{$cmds := .Commands}}{{range $group := .Groups}}

{{.Title}}{{range $cmds}}{{if (and (eq .GroupID $group.ID) .IsAvailableCommand)}}
  {{rpad .Name .NamePadding }} {{.Short}}{{end}}{{end}}{{end}}

{{if .Groups}}Other commands:{{else}}Commands:{{end}}{{range $cmds}}{{if (and (eq .GroupID "") (or .IsAvailableCommand (eq .Name "help")))}}
  {{rpad .Name .NamePadding }} {{.Short}}{{end}}{{end}}{{end}}{{if .HasAvailableLocalFlags}}

Flags:
{{.LocalFlags.FlagUsages | trimTrailingWhitespaces}}{{end}}{{if .HasAvailableSubCommands}}

Use "{{.CommandPath}} COMMAND --help" for more about a command.{{else}}

Most flags can also be set in the environment: TRIVET_SOME_FLAG sets --some-flag.
The command line takes precedence.{{end}}
`
