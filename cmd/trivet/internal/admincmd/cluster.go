package admincmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
)

// Error codes with which the cluster rejects a membership change.
var (
	memberConflict = trivetpb.Code_MEMBER_CONFLICT.Info().Name
	noSuchMember   = trivetpb.Code_NOT_FOUND.Info().Name
)

// NewCluster returns the cluster command.
func NewCluster() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cluster COMMAND",
		Short: "Manage cluster membership and leadership",
		Long: `Manage cluster membership and leadership. These commands are idempotent: they
succeed if the change has already been made, and are safe to retry.

The exit status is 1 if the current membership does not allow the change
(member_conflict).`,
		Example: `  trivet cluster list
  trivet cluster add r1 10.0.0.9:7171 --role replica
  trivet cluster remove n2
  trivet cluster transfer n3`,
		Args: cli.Takes(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.Failf(cli.ExitUsage, "missing subcommand: %s list, add, remove, replace, promote, demote, transfer or finalize", cmd.CommandPath())
		},
	}
	cmd.AddCommand(newClusterList(), newClusterAdd(), newClusterRemove(), newClusterReplace(), newClusterPromote(), newClusterDemote(), newClusterTransfer(), newClusterFinalize())
	return cmd
}

// sendChange sends an idempotent request, decodes the response into response, and returns its body.
func sendChange(f *connect.Flags, r client.JSONRequest, response any) ([]byte, error) {
	r.Idempotent = true
	b, err := f.Send(r)
	if refused := (*client.Error)(nil); errors.As(err, &refused) && refused.Outcome == client.NotApplied {
		switch refused.Code {
		case memberConflict, noSuchMember:
			return nil, &cli.ExitError{Status: cli.ExitNo, Err: err}
		}
	}
	if err != nil {
		return nil, err
	}
	if err := apijson.Unmarshal(b, response); err != nil {
		return nil, cli.Failf(cli.ExitUnknown, "bad_response: not a Trivet response")
	}
	return b, nil
}

// changeCluster sends a request and prints the response: verbatim with --json, and otherwise by calling text.
func changeCluster(cmd *cobra.Command, f *connect.Flags, r client.JSONRequest, response any, text func(out io.Writer) error) error {
	b, err := sendChange(f, r, response)
	if err != nil {
		return err
	}
	if !f.JSON {
		return cli.AfterWrite(text(cmd.OutOrStdout()))
	}
	if err := text(io.Discard); err != nil { // text still runs, because it may find that the request had no effect
		return cli.AfterWrite(err)
	}
	_, err = cmd.OutOrStdout().Write(b)
	return cli.AfterWrite(err)
}

func newClusterAdd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add ID PEER",
		Short: "Add a member",
		Long: `Add a member with the peer address PEER (HOST:PORT). This is rarely needed,
because a member started with --join adds itself.

A voter is added as a replica and promoted if it catches up within --timeout.
Otherwise it requests promotion later, if it was started with --join. The exit
status is 1 if another member has the ID or address.`,
		Example: `  trivet cluster add n4 10.0.0.4:7171
  trivet cluster add r1 10.0.0.9:7171 --role replica`,
		Args: cli.Takes(2, 2),
	}
	role := cli.ChoiceFlag(cmd, "role", "role of the new member", "voter", "replica")
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		body, err := json.Marshal(apijson.NewMember{ID: &args[0], Peer: &args[1], Role: &role.Value})
		if err != nil {
			return err
		}
		var a apijson.MemberAdded
		return changeCluster(cmd, f, client.JSONRequest{Method: http.MethodPost, Path: "/v1/cluster/members", Body: body}, &a, func(out io.Writer) error {
			switch {
			case a.CatchingUp:
				_, err = fmt.Fprintf(out, "%s is a member, and votes once it has caught up\n", a.ID)
			case a.Changed:
				_, err = fmt.Fprintf(out, "%s was added as a %s\n", a.ID, a.Role)
			default:
				_, err = fmt.Fprintf(out, "%s was a %s already\n", a.ID, a.Role)
			}
			return err
		})
	})
	return cmd
}

// newMemberChange completes cmd as a change to one member. pathSuffix follows the member's ID in the URL, and
// changedText follows it in the output. If nothing changed, unchangedText supplies the output instead.
func newMemberChange(cmd *cobra.Command, method, pathSuffix, changedText string, unchangedText func(f *connect.Flags, cmd *cobra.Command, id string) (string, error)) *cobra.Command {
	cmd.Args = cli.Takes(1, 1)
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		if args[0] == "" {
			return cli.Failf(cli.ExitUsage, "the member's id is empty")
		}
		var a apijson.MemberChanged
		r := client.JSONRequest{Method: method, Path: "/v1/cluster/members/" + url.PathEscape(args[0]) + pathSuffix}
		err := changeCluster(cmd, f, r, &a, func(out io.Writer) error {
			if a.UnknownMember {
				return nil
			}
			text := args[0] + changedText
			if !a.Changed {
				var err error
				if text, err = unchangedText(f, cmd, args[0]); err != nil {
					return err
				}
			}
			_, err := fmt.Fprintln(out, text)
			return err
		})
		if err == nil && a.UnknownMember {
			return unknownMember(f, cmd, args[0])
		}
		return err
	})
	return cmd
}

// already returns an unchangedText function that prints the member's ID followed by text.
func already(text string) func(*connect.Flags, *cobra.Command, string) (string, error) {
	return func(_ *connect.Flags, _ *cobra.Command, id string) (string, error) { return id + text, nil }
}

// alreadyRemoved returns the output for a repeated removal, which succeeds. A leader that cannot tell responds
// the same way to an ID that never existed, so it looks for a typo by comparing the ID with the members' IDs.
func alreadyRemoved(f *connect.Flags, cmd *cobra.Command, id string) (string, error) {
	members, similar, err := findSimilarMember(f, cmd, id)
	switch {
	case err != nil: // the endpoint may be the removed member, which has stopped
		return id + " is not a member; cannot list the members: run trivet status against another endpoint", nil
	case similar != "":
		return "", unknownMember(f, cmd, id)
	}
	return id + " is not a member; the members are " + members, nil
}

// unknownMember returns the error for an attempt to remove a member that does not exist. The error suggests a
// similar ID if there is one.
func unknownMember(f *connect.Flags, cmd *cobra.Command, id string) error {
	members, similar, err := findSimilarMember(f, cmd, id)
	switch {
	case err != nil:
		return cli.Failf(cli.ExitNo, "member %q does not exist, so none was removed", id)
	case similar != "":
		return cli.Failf(cli.ExitNo, "member %q does not exist, so none was removed: did you mean %s? The members are %s", id, similar, members)
	}
	return cli.Failf(cli.ExitNo, "member %q does not exist, so none was removed: the members are %s", id, members)
}

// findSimilarMember returns the members' IDs as a comma-separated list, and the ID that differs from id only in
// case or surrounding whitespace, or "" if there is none.
func findSimilarMember(f *connect.Flags, cmd *cobra.Command, id string) (members, similar string, err error) {
	c, ctx, end, err := f.Open(cmd, false)
	if err != nil {
		return "", "", err
	}
	defer end()
	cluster, err := c.Cluster(ctx)
	if err != nil {
		return "", "", &cli.ExitError{Status: cli.ExitUnserved, Err: err}
	}
	var ids []string
	for _, m := range cluster.Members {
		ids = append(ids, m.ID)
		if m.ID != id && strings.EqualFold(m.ID, strings.TrimSpace(id)) {
			similar = m.ID
		}
	}
	slices.Sort(ids)
	return strings.Join(ids, ", "), similar, nil
}

func newClusterRemove() *cobra.Command {
	return newMemberChange(&cobra.Command{
		Use:   "remove ID",
		Short: "Remove a member",
		Long: `Remove a member, which may be the leader. It exits with status 1 when it next
contacts the cluster. Its ID can be reused with an empty data directory.

Repeating a removal succeeds for ten minutes. Otherwise the exit status is 1 if
the member does not exist, or if too few of the remaining voters are healthy.
Include another member in --endpoints, because the removed one cannot serve a
retry.`,
		Example: `  trivet cluster remove n2`,
	}, http.MethodDelete, "", " was removed", alreadyRemoved)
}

func newClusterPromote() *cobra.Command {
	return newMemberChange(&cobra.Command{
		Use:   "promote ID",
		Short: "Promote a replica to voter",
		Long: `Promote a replica to voter once it has caught up. The exit status is 1 if it
does not exist or does not catch up within --timeout.`,
		Example: `  trivet cluster promote r1 --timeout 1m`,
	}, http.MethodPost, "/promote", " votes now", already(" is a voter already"))
}

func newClusterDemote() *cobra.Command {
	return newMemberChange(&cobra.Command{
		Use:   "demote ID",
		Short: "Demote a voter to replica",
		Long: `Demote a voter, which may be the leader, to replica. The exit status is 1 if it
does not exist, or if too few of the remaining voters are healthy.`,
		Example: `  trivet cluster demote n5`,
	}, http.MethodPost, "/demote", " is a replica now", already(" is a replica already"))
}

func newClusterTransfer() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "transfer [ID]",
		Short: "Transfer leadership to a voter",
		Long: `Transfer leadership to the voter ID, or to the most up-to-date voter, and print
the new leader. Writes are delayed during the transfer, but not lost.

The exit status is 1 if the voter does not exist or does not catch up in time.`,
		Example: `  trivet cluster transfer n3`,
		Args:    cli.Takes(0, 1),
	}
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		var document apijson.Transfer
		if len(args) == 1 {
			document.To = args[0]
		}
		body, err := json.Marshal(document)
		if err != nil {
			return err
		}
		var a apijson.Transferred
		return changeCluster(cmd, f, client.JSONRequest{Method: http.MethodPost, Path: "/v1/cluster/transfer", Body: body}, &a, func(out io.Writer) error {
			if a.Leader == "" {
				_, err = fmt.Fprintln(out, "leadership was transferred")
			} else {
				_, err = fmt.Fprintf(out, "%s leads\n", a.Leader)
			}
			return err
		})
	})
	return cmd
}
