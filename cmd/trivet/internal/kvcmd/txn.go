package kvcmd

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/textfile"
	"trivet/internal/units"
)

// NewTxn returns the txn command.
func NewTxn() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "txn",
		Short: "Run a transaction, given as JSON",
		Long: `Run a transaction read from standard input, in the JSON format of POST /v1/txn.
If all comparisons in "if" are true, the operations in "then" run; otherwise
those in "else" do. They are applied atomically, and at most once even if the
request is retried. The result is printed as JSON.

A comparison has a key (or a prefix, to compare every key under it), a target
(value, version, create_revision, mod_revision or lease), an op (== != < <= >
>=) and a number or value. With the target field or time, it has a field and
json instead, and also the ops in, prefix and contains; is_null and is_not_null
take only a field. An operation is a put, delete, get, require, range, add,
touch, patch, enqueue, ack or txn. The writes to a key apply in order. A require
fails the transaction if its key is missing, and a put with if_none_match if its
key exists.

The exit status is 0 if "then" ran and 1 if "else" ran. --consistency applies
only to read-only transactions.`,
		Example: `  # move a booking only if nobody has taken the new slot
  trivet txn <<'EOT'
  {"if":   [{"key": "slot/9", "target": "version", "op": "==", "number": 0}],
   "then": [{"op": "put", "key": "slot/9", "value": "ann"},
            {"op": "delete", "key": "slot/8"}],
   "else": [{"op": "get", "key": "slot/9"}]}
  EOT`,
		Args: cli.Takes(0, 0),
	}
	read := connect.AddReadFlags(cmd)
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, _ []string) error {
		if err := f.Check(); err != nil {
			return err
		}
		// The member validates the consistency parameters too, but an error from here can name the flags.
		if _, err := read.Freshness(cmd); err != nil {
			return err
		}
		query := url.Values{}
		flags := cmd.Flags()
		if flags.Changed("consistency") {
			query.Set("consistency", read.Consistency.Value)
		} else if flags.Changed("max-staleness") {
			query.Set("consistency", "bounded")
		} else if flags.Changed("min-revision") {
			query.Set("consistency", "session")
		}
		if flags.Changed("max-staleness") {
			query.Set("max_staleness", read.MaxStaleness.String())
		}
		if flags.Changed("min-revision") {
			query.Set("min_revision", strconv.FormatUint(read.MinRevision, 10))
		}
		document, err := io.ReadAll(io.LimitReader(cmd.InOrStdin(), maxTxnBytes+1))
		switch {
		case err != nil:
			return fmt.Errorf("reading standard input: %w", err)
		case len(document) > maxTxnBytes:
			return cli.Failf(cli.ExitUsage, "too_large: the document on standard input is longer than %v", units.Size(maxTxnBytes))
		case len(bytes.TrimSpace(document)) == 0:
			return cli.Failf(cli.ExitUsage, "bad_request: there is no document on standard input")
		}
		if document, err = textfile.Decode(document); err != nil {
			return cli.Failf(cli.ExitUsage, "bad_request: the document on standard input: %v", err)
		}
		// Members ignore the idempotency key of a read-only transaction.
		response, err := f.Send(client.JSONRequest{Method: http.MethodPost, Path: "/v1/txn", Query: query, Body: document, IdempotencyKey: rand.Text()})
		if err != nil {
			return err
		}
		var result struct {
			Succeeded *bool `json:"succeeded"`
		}
		if err := json.Unmarshal(response, &result); err != nil || result.Succeeded == nil {
			return cli.Failf(cli.ExitUnknown, "bad_response: not a Trivet response")
		}
		if _, err := cmd.OutOrStdout().Write(response); err != nil {
			return cli.AfterWrite(err)
		}
		if !*result.Succeeded {
			return &cli.ExitError{Status: cli.ExitNo}
		}
		return nil
	})
	return cmd
}

// maxTxnBytes is the largest document that is read. The limit of a member is usually lower, and the
// member reports it.
const maxTxnBytes = 64 << 20
