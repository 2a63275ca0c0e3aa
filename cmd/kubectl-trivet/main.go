package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"trivet/cmd/internal/repeatedflag"
)

func main() {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // nohup must keep working
		signals = append(signals, syscall.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(context.Background(), signals...)
	err := newRoot(&cluster{run: runKubectl, console: newConsole(os.Stdin, os.Stdout, os.Stderr)}).ExecuteContext(ctx)
	stop()
	if exit, passedOn := err.(*exec.ExitError); passedOn { // trivet has printed its own message
		os.Exit(max(1, exit.ExitCode()))
	} else if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func newRoot(c *cluster) *cobra.Command {
	root := &cobra.Command{
		Use: "kubectl-trivet",
		Long: `Operate a Trivet cluster that was installed with its Helm chart or its manifests.

A command asks before it deletes anything, and stops at the first error. After
an error or an interruption, run the same command again to finish the job. The
error says whether you can safely give up instead.`,
		Annotations:       map[string]string{cobra.CommandDisplayNameAnnotation: "kubectl trivet"},
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
		SilenceErrors:     true,
		SilenceUsage:      true,
	}
	flags := root.PersistentFlags()
	flags.StringVar(&c.kubeconfig, "kubeconfig", "", "kubeconfig file")
	flags.StringVar(&c.context, "context", "", "kubeconfig context (default: the current one)")
	flags.StringVarP(&c.namespace, "namespace", "n", "", "namespace (default: that of the context)")
	flags.StringVar(&c.release, "release", "", "Helm release (default: the only cluster in the namespace, or trivet)")
	flags.StringVar(&c.dir, "dir", "certs", "local directory with the admin token and the CA")
	flags.DurationVar(&c.timeout, "timeout", 15*time.Minute, "how long to wait for each step")
	flags.BoolVar(&c.yes, "yes", false, "do not ask for confirmation")
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		if c.timeout <= 0 {
			return errors.New("--timeout must be positive")
		}
		return cmp.Or(repeatedflag.Check(cmd), rejectEmptyFlags(cmd))
	}
	root.AddCommand(newCerts(c), newToken(c), newStatus(c), newExec(c), newScale(c), newReplace(c),
		newBackups(c), newRestore(c), newRotateCA(c), newRecover(c))
	repeatedflag.Track(root)
	return root
}

// rejectEmptyFlags keeps an unset shell variable from selecting a default, such as another cluster or a full restore.
func rejectEmptyFlags(cmd *cobra.Command) (err error) {
	cmd.Flags().Visit(func(flag *pflag.Flag) {
		if flag.Value.String() == "" {
			err = fmt.Errorf("--%s is empty: set a value or omit the flag", flag.Name)
		}
	})
	return err
}

// changing adapts a command that changes an installed cluster. Its errors say how far it got, and whether
// giving up is safe.
func (c *cluster) changing(do func(ctx context.Context, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		err := c.open(cmd.Context())
		if err == nil {
			c.givingUp = c.givingUpUnfinished()
			err = do(cmd.Context(), args)
		}
		return c.withState(err)
	}
}

// takes limits the number of arguments, and shows the command's usage line otherwise.
func takes(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < least || len(args) > most {
			return fmt.Errorf("usage: kubectl trivet %s", cmd.Use)
		}
		return nil
	}
}
