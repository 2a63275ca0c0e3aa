package kvcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/proc"
)

func NewWatch() *cobra.Command {
	var prefix, command string
	var from uint64
	var initial bool
	cmd := &cobra.Command{
		Use:   "watch (KEY | --prefix P)",
		Short: "Print changes as they happen, or run a command for each",
		Long: `Print every change of a key, or of all keys that start with a prefix, until
Ctrl-C: a line an event, with tabs between the revision, what happened (put,
delete or expired), the key and, after a put, the value. What would break the line
is quoted like a Go string. An empty prefix is all keys.

Nothing is left out and nothing comes twice: where a node goes away, another one
continues. --from begins with an old revision, as long as it is retained;
--initial prints the items that are there first (item). Where these are cut short
by the loss of a node they begin anew, behind a line that says reset.

The events of one txn share a revision. To go on after a watch was ended, give
--from the last revision that it handled, and expect its events again.

--json prints the frames of the HTTP API, one a line: change, items, synced and
reset.

--exec runs a shell command for each event instead, one after the other, with the
value on its standard input and in its environment TRIVET_EVENT (put, delete,
expired, item or reset), TRIVET_KEY, TRIVET_MOD_REVISION and TRIVET_VALUE. What
cannot be there (a key with a zero byte, a value with one or longer than 64 KiB)
is left out; TRIVET_KEY64 is always there, in base64. A command that fails is
reported, and the next one runs. If it fails while the output is a pipe without a
reader, the watch ends with status 141. On Linux what the commands started and
still runs is ended with the watch, by SIGTERM, and by SIGKILL after 10 s; what is
to stay takes a session of its own (setsid).

Exit status 0 after Ctrl-C; 3 where the revision is no longer retained
(compacted): begin again with --initial.`,
		Example: `  trivet watch greeting
  trivet watch --prefix config/ --initial
  trivet watch --prefix jobs/ --exec 'echo "$TRIVET_EVENT $TRIVET_KEY"; cat'
  trivet watch --prefix '' --json | jq -r '.events[]?.key'`,
		Args: cli.Takes(0, 1),
	}
	flags := cmd.Flags()
	flags.StringVar(&prefix, "prefix", "", "watch all keys that start with this")
	flags.Uint64Var(&from, "from", 0, "begin with the changes of this revision (default: those to come)")
	flags.BoolVar(&initial, "initial", false, "print the items that are there first")
	flags.StringVar(&command, "exec", "", "run this shell command for each event")
	cmd.MarkFlagsMutuallyExclusive("from", "initial")
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		if flags.Changed("prefix") == (len(args) == 1) {
			return cli.Failf(cli.ExitUsage, "need either a KEY or --prefix: %s", cmd.UseLine())
		}
		keys := client.Prefix(prefix)
		if len(args) == 1 {
			keys = client.Key(args[0])
		}
		var options []client.WatchOption
		switch {
		case flags.Changed("from") && from == 0:
			return cli.Failf(cli.ExitUsage, "--from takes a revision from 1 on")
		case flags.Changed("from"):
			options = append(options, client.FromRevision(from))
		case initial:
			options = append(options, client.Initial())
		}
		c, ctx, end, err := f.Open(cmd, true)
		if err != nil {
			return err
		}
		defer end()
		if len(args) == 1 && strings.HasSuffix(args[0], "/") {
			fmt.Fprintf(cmd.ErrOrStderr(), "trivet: watching the key %[1]s alone; --prefix %[1]s watches those that begin with it\n", connect.Printable(args[0]))
		}
		tell := printFrame(cmd.OutOrStdout())
		switch {
		case command != "":
			proc.AdoptOrphans()
			defer proc.EndOrphans(execGrace)
			tell = (&watchExec{cmd, command}).frame
		case f.JSON:
			tell = encodeFrame(cmd.OutOrStdout())
		}
		return watch(ctx, c, f, keys, options, tell)
	})
	return cmd
}

// watch prints every frame until ctx ends, which is not an error. A node sends its first frame at
// once, so it is an error if none arrives within --timeout.
func watch(ctx context.Context, c *client.Client, f *connect.Flags, keys client.KeyRange, options []client.WatchOption, tell func(context.Context, client.WatchFrame) error) error {
	watching, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	first := time.AfterFunc(f.Timeout, func() { cancel(connect.ErrNoFrame) })
	defer first.Stop()
	for frame, err := range c.Watch(watching, keys, options...) {
		first.Stop()
		if err == nil {
			err = tell(ctx, frame)
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, connect.ErrNoFrame) && f.Leaderless(ctx):
			return cli.Failf(cli.ExitUnserved, "watch %v: %w", keys, connect.ErrNoLeader)
		case err != nil:
			return err
		}
	}
	return nil
}

// eventLine is an event to print: an event of a frame, or an initial item.
type eventLine struct {
	name string // put, delete, expired, item or reset
	item client.Item
}

// linesOf returns the events of a frame.
func linesOf(f client.WatchFrame) (lines []eventLine) {
	if f.Kind == client.FrameReset {
		return []eventLine{{name: "reset"}}
	}
	for _, item := range f.Items {
		lines = append(lines, eventLine{"item", item})
	}
	for _, e := range f.Events {
		name := e.Type.String()
		if e.Expired {
			name = "expired"
		}
		lines = append(lines, eventLine{name, e.Item})
	}
	return lines
}

// printFrame prints one line for each event.
func printFrame(out io.Writer) func(context.Context, client.WatchFrame) error {
	return func(_ context.Context, f client.WatchFrame) error {
		var b []byte
		for _, l := range linesOf(f) {
			switch l.name {
			case "reset":
				b = append(b, "0\treset\n"...)
			case "delete", "expired":
				b = fmt.Appendf(b, "%d\t%s\t%s\n", l.item.ModRevision, l.name, connect.Printable(l.item.Key))
			default:
				b = fmt.Appendf(b, "%d\t%s\t%s\t%s\n", l.item.ModRevision, l.name, connect.Printable(l.item.Key), connect.Printable(l.item.Value))
			}
		}
		_, err := out.Write(b)
		return err
	}
}

// encodeFrame prints frames in the format of the HTTP API.
func encodeFrame(out io.Writer) func(context.Context, client.WatchFrame) error {
	type frameJSON struct {
		Type     string             `json:"type"`
		Revision uint64             `json:"revision,omitempty"`
		Items    []connect.ItemJSON `json:"items,omitempty"`
		Events   []any              `json:"events,omitempty"`
	}
	encoder := connect.NewJSON(out)
	return func(_ context.Context, f client.WatchFrame) error {
		doc := frameJSON{Revision: f.Revision}
		switch f.Kind {
		case client.FrameReset:
			doc.Type = "reset"
		case client.FrameSynced:
			doc.Type = "synced"
		case client.FrameItems:
			doc.Type = "items"
			for _, item := range f.Items {
				doc.Items = append(doc.Items, connect.JSONOf(item))
			}
		case client.FrameChange:
			doc.Type = "change"
			for _, e := range f.Events {
				doc.Events = append(doc.Events, eventOf(e))
			}
		}
		return encoder.Encode(doc)
	}
}

// eventOf returns an event in the format of the HTTP API.
func eventOf(e client.Event) any {
	item := connect.JSONOf(e.Item)
	if e.Type == client.EventPut {
		return struct {
			Type string `json:"type"`
			connect.ItemJSON
		}{"put", item}
	}
	reason := "delete"
	if e.Expired {
		reason = "expired"
	}
	return struct {
		Type        string  `json:"type"`
		Key         *string `json:"key,omitempty"`
		Key64       []byte  `json:"key64,omitempty"`
		ModRevision uint64  `json:"mod_revision"`
		Reason      string  `json:"reason"`
	}{"delete", item.Key, item.Key64, item.ModRevision, reason}
}
