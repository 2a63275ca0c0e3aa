package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
)

// needsConfirmation is the error message for a restore that has neither --yes nor a terminal to confirm it.
const needsConfirmation = "restore replaces the cluster's entire state: pass --yes to confirm"

// replaceFlags holds the flags of the commands that replace a cluster's state.
type replaceFlags struct {
	*connect.Flags
	yes, tokens bool
}

func (f *replaceFlags) add(cmd *cobra.Command) {
	f.Flags = connect.AddClusterFlags(cmd)
	cmd.Flags().BoolVar(&f.yes, "yes", false, "replace the cluster's state without confirmation")
	cmd.Flags().BoolVar(&f.tokens, "tokens", false, "also add the backup's API tokens to a new cluster, including any revoked after the backup")
	cli.NotFromEnv(cmd, "tokens")
}

// replaceState verifies a snapshot, says what it will replace, asks for confirmation unless --yes is set, and
// restores it into the cluster. If saved.SnapshotInfo is nil, --tokens takes the API tokens from file.
func (f *replaceFlags) replaceState(cmd *cobra.Command, file *os.File, name string, saved savedTokens) error {
	stderr := cmd.ErrOrStderr()
	info, err := verifyUserSnapshot(file)
	if err != nil {
		return cli.Failf(cli.ExitUsage, "%s: %w", name, err)
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	if saved.SnapshotInfo == nil {
		saved.SnapshotInfo = info
	}
	if info.Keys == 0 {
		fmt.Fprintf(stderr, "trivet: warning: %s has no keys, so the restore leaves the cluster empty\n", name)
	}
	if keys, jobs := info.Overdue(uint64(time.Now().UnixMilli())); keys+jobs > 0 {
		fmt.Fprintf(stderr, "trivet: overdue in this backup: %s, which will be deleted at once, and %s, which will be ready at once\n",
			cli.Plural(int64(keys), "key"), cli.Plural(int64(jobs), "job"))
	}
	if !f.yes && !cli.CanAsk(cmd) {
		return cli.Failf(cli.ExitUsage, "%s", needsConfirmation)
	}
	c, ctx, end, err := f.Open(cmd, true)
	if err != nil {
		return err
	}
	defer end()
	cluster, err := f.announce(ctx, stderr, c)
	if err != nil {
		return cli.WithStatus(cli.ExitUnserved, err)
	}
	tokens, err := saved.plan(ctx, stderr, c, cluster, f.tokens)
	if err != nil {
		return cli.WithStatus(cli.ExitUnserved, err)
	}
	if !f.yes {
		if err := confirm(ctx, cmd, fmt.Sprintf("Replace the entire state of cluster %s with the %d keys in %s?", cluster, info.Keys, name)); err != nil {
			return err
		}
	}
	if tokens.revoke != "" { // first, so that the token never has access to the restored data
		if err := c.TokenRevoke(ctx, tokens.revoke); err != nil {
			return cli.Failf(cli.ExitUnserved, "nothing was restored, because token %s could not be revoked: %w", tokens.revoke, cli.InnerError{Err: err})
		}
	}
	p := cli.NewProgress(stderr, "sent")
	r, err := c.SnapshotRestore(ctx, file, p.Update)
	p.End()
	if errors.Is(err, client.ErrUnknown) {
		fmt.Fprintln(stderr, "trivet: the restore may have been applied: wait until trivet status shows the members ready, then check the data or repeat it")
	}
	if err != nil {
		return cli.WithStatus(cli.ExitUnserved, err)
	}
	if keys, _ := info.Overdue(uint64(time.Now().UnixMilli())); keys > 0 {
		fmt.Fprintf(stderr, "trivet: to copy the overdue keys while the history has them, by default for five minutes: trivet export PREFIX --leased --revision %d\n", r.Revision)
	}
	tokensErr := saved.add(ctx, stderr, c, tokens.add)
	if err := printRestored(cmd.OutOrStdout(), f.JSON, r); tokensErr == nil {
		return cli.AfterWrite(err)
	}
	return tokensErr
}

// announce prints the ID, endpoints and key count of the cluster that is about to be replaced, and returns the
// ID.
func (f *replaceFlags) announce(ctx context.Context, w io.Writer, c *client.Client) (string, error) {
	cluster, err := c.Cluster(ctx)
	if err != nil {
		return "", err
	}
	var holds string
	if keys, err := c.Count(ctx, client.All()); err == nil {
		holds = "which has " + cli.Plural(int64(keys), "key")
	} else if ctx.Err() != nil {
		return "", err
	} else { // a restore may be the remedy for a state that cannot be read
		holds = "whose keys cannot be counted: " + cli.OneLine(err)
	}
	fmt.Fprintf(w, "trivet: about to replace cluster %s at %s, %s\n", cluster.ID, strings.Join(f.Endpoints, ", "), holds)
	return cluster.ID, nil
}

// confirm asks the user a yes-or-no question, and returns an error unless the answer is yes. An interrupt,
// which cancels ctx, counts as no.
func confirm(ctx context.Context, cmd *cobra.Command, question string) error {
	const no = "not restored"
	confirmed := make(chan error, 1)
	// This goroutine is not joined: a read from the terminal cannot be canceled, and after an interrupt the
	// process exits.
	go func() { confirmed <- cli.Ask(cmd, question, needsConfirmation, no) }()
	select {
	case err := <-confirmed:
		return err
	case <-ctx.Done():
		return cli.Failf(cli.ExitNo, no)
	}
}
