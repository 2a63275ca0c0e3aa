package loadcmd

import (
	"context"
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/internal/queuekey"
)

// managedPrefixes cover the keys of queues and pools.
var managedPrefixes = []string{queuekey.Prefix, "pools/"}

// syncPrefix returns the prefix that --sync may change. It is never inferred from the input.
func (l *fileLoad) syncPrefix() (string, error) {
	prefix, err := l.statedPrefix()
	if err != nil {
		return "", err
	}
	if prefix == "" {
		return "", cli.Failf(cli.ExitUsage, "--sync deletes the keys that the input lacks, so it needs a prefix: pass --prefix, or begin --key with one")
	}
	for _, managed := range managedPrefixes {
		if strings.HasPrefix(prefix, managed) || strings.HasPrefix(managed, prefix) {
			return "", cli.Failf(cli.ExitUsage, "--sync cannot change the prefix %q, because the cluster manages the keys under %s", prefix, managed)
		}
	}
	// The prefix of user{id} covers users/1.
	if last, _ := utf8.DecodeLastRuneInString(prefix); l.prefix != prefix && (unicode.IsLetter(last) || unicode.IsDigit(last)) {
		return "", coversOtherData(prefix)
	}
	return prefix, nil
}

func coversOtherData(prefix string) error {
	return cli.Failf(cli.ExitUsage, "--sync would delete all other keys that begin with %q, even those that do not fit --key: if you intend that, add --prefix %[1]q", prefix)
}

// sync runs load --sync.
func (l *fileLoad) sync(ctx context.Context, cmd *cobra.Command, in io.Reader, confirmed bool) error {
	prefix, err := l.syncPrefix()
	if err != nil {
		return err
	}
	if confirmed && l.expectedRows == nil {
		return cli.Failf(cli.ExitUsage, "--sync --yes requires --expect-rows, because it would delete the keys that a truncated input lacks; nothing was written")
	}
	input, err := l.checkForComparison(ctx, in, prefix)
	if err != nil {
		return err
	}
	defer input.close()
	mayDelete := func([]byte) bool { return true }
	// The prefix of users/{user}/orders/{id} also covers users/1, and that of users/{id} the orders. Only a --prefix
	// that repeats it confirms their deletion; any other selects rows.
	if l.isTable() && l.prefix != l.format.Key.Prefix() {
		fits := l.format.Key.Matcher()
		mayDelete = func(key []byte) bool { // input without rows is refused below
			return input.pairs == 0 || fits(key) && input.keyDepth.Max(l.format.Key.Depth(key)) == input.keyDepth
		}
	}
	differences := comparer{fileLoad: l, input: input, renewsTTLs: true}
	var deletes, puts []change
	result, err := differences.findDifferences(ctx, prefix, func(kind differenceKind, key []byte, c change) (err error) {
		if kind != keyExtra {
			puts = append(puts, c)
			return nil
		}
		switch {
		case mayDelete(key):
		case l.prefix == prefix:
			return cli.Failf(cli.ExitUsage, "--sync would delete %.200q, which does not fit --key: choose a --prefix that covers only the rows, or delete such keys first", key)
		default:
			return cli.Failf(cli.ExitUsage, "found %.200q: %w", key, coversOtherData(prefix))
		}
		c.offset, err = input.spool.add(appendPair(nil, 0, kvfile.Pair{Key: key})) // keeps the key out of memory
		deletes = append(deletes, c)
		return err
	})
	if err != nil {
		return err
	}
	if err := input.spool.flush(); err != nil {
		return cli.PartlyDone{Err: err, Done: "nothing was written"}
	}
	if _, err := fmt.Fprintf(cmd.OutOrStdout(), "%v\n%s", result, remarks(result.count, &writeCounts{})); err != nil {
		return err
	}
	switch {
	case input.unterminated:
		return cli.Failf(cli.ExitUsage, "%s may have ended early, because its last row has no line ending: add one if the row is complete; nothing was written", l.log.name)
	case len(deletes)+len(puts) == 0:
		return nil
	case result.equal == 0 && len(puts) == 0:
		return cli.Failf(cli.ExitUsage, "%s has no row to load under %q, so --sync would empty that prefix: if you intend that, use trivet delete --prefix; nothing was written", l.log.name, prefix)
	case !confirmed:
		if err := confirmSync(ctx, cmd, fmt.Sprintf("%s and delete %d under %q", cli.Plural(int64(len(puts)), "key"), len(deletes), prefix)); err != nil {
			return err
		}
	}
	l.log.printf("the revision before this sync is %d", result.revision)
	indexes := l.readyIndexes(ctx)
	w := &syncWriter{fileLoad: l, input: input, total: len(deletes) + len(puts)}
	err = w.apply(ctx, deletes, puts)
	if l.log.progress.End(); err != nil {
		return w.stopped(orInterrupted(ctx, err))
	}
	l.warnOfOmissions(ctx, indexes)
	return w.summarize(cmd.OutOrStdout())
}

// confirmSync asks for confirmation. Ctrl-C only cancels ctx, so the answer is read by a goroutine, which may last
// until the process exits.
func confirmSync(ctx context.Context, cmd *cobra.Command, changes string) error {
	const declined = "nothing was written"
	answer := make(chan error, 1)
	go func() {
		answer <- cli.Ask(cmd, "Write "+changes+"?", "this would write "+changes+": confirm with --yes and --expect-rows", declined)
	}()
	select {
	case err := <-answer:
		return err
	case <-ctx.Done():
		return cli.Failf(cli.ExitNo, declined)
	}
}
