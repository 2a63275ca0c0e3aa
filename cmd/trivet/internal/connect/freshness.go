package connect

import (
	"net/url"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
)

// ReadFlags holds the read consistency flags.
type ReadFlags struct {
	Consistency  *cli.Choice
	MaxStaleness time.Duration
	MinRevision  uint64
}

func AddReadFlags(cmd *cobra.Command) *ReadFlags {
	f := &ReadFlags{}
	f.Consistency = cli.ChoiceFlag(cmd, "consistency", "read consistency", "linearizable", "bounded", "session", "stale")
	cmd.Flags().DurationVar(&f.MaxStaleness, "max-staleness", 0, "maximum staleness of a bounded read")
	cmd.Flags().Uint64Var(&f.MinRevision, "min-revision", 0, "minimum revision that a session read must reflect")
	return f
}

// level returns the name of the consistency level, and whether --max-staleness and --min-revision are set. Without
// --consistency, --max-staleness implies a bounded read; failing that, --min-revision implies a session read.
func (f *ReadFlags) level(cmd *cobra.Command) (name string, bounded, session bool) {
	bounded, session = cmd.Flags().Changed("max-staleness"), cmd.Flags().Changed("min-revision")
	switch {
	case cmd.Flags().Changed("consistency"):
	case bounded:
		return "bounded", bounded, session
	case session:
		return "session", bounded, session
	}
	return f.Consistency.Value, bounded, session
}

// Query converts flags that Freshness has accepted to parameters of the HTTP API.
func (f *ReadFlags) Query(cmd *cobra.Command) url.Values {
	name, bounded, session := f.level(cmd)
	q := url.Values{"consistency": {name}}
	if bounded {
		q.Set("consistency", "bounded")
		q.Set("max_staleness", f.MaxStaleness.String())
	}
	if session {
		q.Set("min_revision", strconv.FormatUint(max(f.MinRevision, 1), 10))
	}
	return q
}

// Freshness validates the flags, and converts them to client options.
func (f *ReadFlags) Freshness(cmd *cobra.Command) ([]client.Freshness, error) {
	name, bounded, session := f.level(cmd)
	var options []client.Freshness
	switch {
	case bounded && f.MaxStaleness <= 0:
		return nil, cli.Failf(cli.ExitUsage, "--max-staleness must be positive")
	case bounded && name != "bounded" && name != "session":
		return nil, cli.Failf(cli.ExitUsage, "--max-staleness cannot be combined with --consistency %s", name)
	case session && name == "stale":
		return nil, cli.Failf(cli.ExitUsage, "--min-revision cannot be combined with --consistency stale")
	case name == "bounded" && !bounded:
		return nil, cli.Failf(cli.ExitUsage, "--consistency bounded requires --max-staleness")
	case name == "session" && !session:
		return nil, cli.Failf(cli.ExitUsage, "--consistency session requires --min-revision")
	case name == "linearizable":
		options = append(options, client.Linearizable())
	case name == "stale":
		options = append(options, client.AnyState())
	}
	if bounded {
		options = append(options, client.MaxStaleness(f.MaxStaleness))
	}
	if session {
		options = append(options, client.MinRevision(f.MinRevision))
	}
	return options, nil
}

var ErrRevisionZero = cli.Failf(cli.ExitUsage, "--revision must be at least 1; omit it to read the current state")
