package connect

import (
	"context"
	"errors"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/internal/certs"
	"trivet/internal/trivetpb"
)

// Explain returns the exit status for an error and the line to print, which is "" if there is none. An error
// without a status is treated as a usage error, because it comes from the parsing of the command line.
func Explain(cmd *cobra.Command, err error) (status int, line string) {
	var e *cli.ExitError
	if !errors.As(err, &e) {
		return cli.ExitUsage, joinSuggestions(cli.OneLine(err)) + " (see " + cmd.CommandPath() + " --help)"
	}
	if e.Err == nil {
		return e.Status, ""
	}
	line = cli.OneLine(e.Err)
	if why := peerPortAdvice(err); why != "" {
		line = "unavailable: " + why
	}
	call := new(client.Error)
	isCall := errors.As(err, &call)
	if e.Status == cli.ExitUnserved && !errors.Is(err, ErrNoLocalCluster) {
		if UsesDefaultEndpoints(cmd) {
			if allRefuse(DefaultEndpoints) {
				line = "unavailable: " + ErrNoLocalCluster.Error()
			}
		} else if isCall && gotNoResponse(call) {
			if what, _, ok := strings.Cut(line, call.Code+": "); ok {
				if why := explainRefusedEndpoints(cmd); why != "" {
					line = what + "unavailable: " + why
				}
			}
		}
	}
	switch call.Subcode {
	case trivetpb.SubcodeValueSize:
		line += "; the limit is set by trivet serve --max-value"
	case trivetpb.SubcodeUnknownPath:
		line += "; the member may run an older version than this command: trivet status shows the versions"
	}
	if source := overridingToken(cmd); source != "" && errors.Is(err, client.ErrDenied) {
		line += "; the token is from " + source + ", which overrides the one in --certs: unset it, or pass --token-file"
	}
	if partly := (cli.PartlyDone{}); errors.As(err, &partly) {
		line += "; " + partly.Done
	}
	return e.Status, line
}

// overridingToken returns the environment variable whose token the command uses instead of the one in --certs, or "".
func overridingToken(cmd *cobra.Command) string {
	dir, _ := cmd.Flags().GetString("certs") // empty if the command has no such flag
	if dir == "" || !isFile(filepath.Join(dir, certs.TokenFile)) || cli.OnCommandLine(cmd, "token") || cli.OnCommandLine(cmd, "token-file") {
		return ""
	}
	for _, flag := range []string{"token-file", "token"} {
		if cmd.Flags().Changed(flag) {
			return cli.EnvName(flag)
		}
	}
	return ""
}

// joinSuggestions rewrites cobra's list of suggested commands as a single question.
func joinSuggestions(line string) string {
	what, names, ok := strings.Cut(line, "; Did you mean this?; ")
	if !ok {
		return line
	}
	return what + "; did you mean " + strings.ReplaceAll(names, "; ", " or ") + "?"
}

// gotNoResponse reports whether a call failed because no member responded.
func gotNoResponse(e *client.Error) bool {
	return e.Status == 0 && (errors.Is(e, client.ErrUnavailable) || errors.Is(e, context.DeadlineExceeded) || errors.Is(e, ErrNoFrame))
}

// ErrNoFrame means that a watch timed out before any member sent its first frame.
var ErrNoFrame = errors.New("no member is serving the watch")
