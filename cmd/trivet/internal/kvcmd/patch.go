package kvcmd

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/jsonobj"
	"trivet/internal/jsondoc"
	"trivet/internal/textfile"
)

// NewPatch returns the patch command.
func NewPatch() *cobra.Command {
	var adds []string
	var ifRevision uint64
	cmd := &cobra.Command{
		Use:   "patch (KEY | --prefix P... --non-atomic) [JSON]",
		Short: "Change fields of one or many JSON documents",
		Long: `Atomically apply a JSON merge patch (RFC 7396) to the document at KEY. Members of
the patch replace those of the document, and null deletes a member. Other
members and the key's TTL are preserved. If JSON is "-", or is omitted without
--add, it is read from standard input.

--add FIELD=N adds N to an integer field and prints the sum. FIELD is a JSON
Pointer. Append ,min=N or ,max=N to bound the sum as in trivet add.

--prefix with --non-atomic patches any number of documents in small batches,
and keeps concurrent changes to other fields. With --where, it patches only the
documents that still match at the time of their batch. If it is interrupted, run
it again. --dry-run counts the documents instead.

` + connect.WhereHelp + `

The exit status is 1 if the key does not exist or is not a JSON document, or if
a bound, condition or index rejects the change.`,
		Example: `  trivet patch users/1 '{"name":"Ann","phone":null}'
  trivet patch items/7 --add /stock=-3,min=0 --add /sold=3
  trivet patch --prefix users/ --non-atomic --where '/tier is_null' '{"tier":1}'`,
		Args: cli.Takes(0, 2),
	}
	cmd.Flags().StringArrayVar(&adds, "add", nil, "add to an integer field, given as FIELD=N[,min=N][,max=N] (repeatable)")
	cmd.Flags().Uint64Var(&ifRevision, "if-revision", 0, "write only if this is still the key's mod_revision")
	cli.NotFromEnv(cmd, "add")
	bulk := addBulkFlags(cmd, "patched")
	cli.NotFromEnv(cmd, "prefix") // TRIVET_PREFIX may be set for another command
	guard := connect.AddGuardFlag(cmd)
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		guards, err := guard.Options()
		switch err = cmp.Or(err, bulk.check()); {
		case err != nil:
			return err
		case len(args) == 0 && !bulk.ranged(), len(args) == 2 && bulk.ranged():
			return cli.Failf(cli.ExitUsage, "specify either a KEY or --prefix: %s", cmd.UseLine())
		case bulk.ranged() && len(adds)+len(guards) > 0:
			return cli.Failf(cli.ExitUsage, "--prefix cannot be combined with --add or --guard")
		case bulk.ranged():
			return patchAll(cmd, f, bulk, args)
		}
		options := []client.PatchOption{connect.WithNewIdentity()}
		if cmd.Flags().Changed("if-revision") {
			options = append(options, client.IfRevision(ifRevision))
		}
		for _, g := range guards {
			options = append(options, g)
		}
		var fields []string
		for _, text := range adds {
			field, add, err := parseAdd(text)
			if err != nil {
				return err
			}
			name, _, _ := strings.Cut(text, "=")
			if err := cli.CheckDots("add", name); err != nil {
				return err
			}
			fields, options = append(fields, field), append(options, add)
		}
		var patch []byte
		if len(args) == 2 || len(adds) == 0 {
			if patch, err = patchOf(cmd, args); err != nil {
				return err
			}
		}
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()
		r, err := c.Patch(ctx, args[0], patch, options...)
		if err != nil {
			return err
		}
		if f.JSON {
			return cli.AfterWrite(connect.NewJSON(cmd.OutOrStdout()).Encode(struct {
				Revision uint64  `json:"revision"`
				Version  uint64  `json:"version"`
				Sums     []int64 `json:"sums,omitempty"`
			}{r.Revision, r.Version, r.Sums}))
		}
		out := fmt.Appendf(nil, "patched at revision %d, version %d\n", r.Revision, r.Version)
		for i := range min(len(fields), len(r.Sums)) {
			out = fmt.Appendf(out, "%s\t%d\n", connect.Printable(fields[i]), r.Sums[i])
		}
		_, err = cmd.OutOrStdout().Write(out)
		return cli.AfterWrite(err)
	})
	return cmd
}

// patchAll is the command with --prefix, whose only argument is the patch.
func patchAll(cmd *cobra.Command, f *connect.Flags, bulk *bulkFlags, args []string) error {
	if !bulk.nonAtomic {
		return cli.Failf(cli.ExitUsage, "--prefix requires --non-atomic, because the documents are patched in batches")
	}
	patch, err := patchOf(cmd, append([]string{""}, args...))
	if err != nil {
		return err
	}
	if fault := jsondoc.BulkPatchFault(patch); fault != "" { // a dry run does not reach the client's check
		return cli.Failf(cli.ExitUsage, "bad_request: %s", fault)
	}
	return bulk.run(cmd, f, func(c *client.Client, ctx context.Context, prefix string, opts ...client.BulkOption) (uint64, error) {
		return c.PatchAll(ctx, prefix, patch, opts...)
	})
}

// patchOf returns the merge patch. The client checks that it is an object.
func patchOf(cmd *cobra.Command, args []string) ([]byte, error) {
	patch, err := cli.Value(cmd, args)
	if err != nil {
		return nil, err
	}
	if patch, err = textfile.Decode(patch); err != nil {
		return nil, cli.Failf(cli.ExitUsage, "bad_request: the patch: %v", err)
	}
	if patch = bytes.TrimSpace(patch); len(patch) == 0 {
		return nil, cli.Failf(cli.ExitUsage, `bad_request: the patch must be a JSON object such as '{"name":"Ann"}', but is empty`)
	}
	return patch, nil
}

var (
	addPattern   = regexp.MustCompile(`^([^=]+)=\s*([-+]?\d+)((?:\s*,\s*(?:min|max)\s*=\s*[-+]?\d+)*)$`)
	boundPattern = regexp.MustCompile(`(min|max)\s*=\s*([-+]?\d+)`)
)

// parseAdd parses the value of --add. A field may not contain "=", so that a misspelled bound is an
// error rather than part of its name.
func parseAdd(text string) (field string, _ client.FieldOption, _ error) {
	invalid := cli.Failf(cli.ExitUsage, "--add: %q is not FIELD=N[,min=N][,max=N] with 64-bit integers, such as /stock=-3,min=0", text)
	m := addPattern.FindStringSubmatch(text)
	if m == nil {
		return "", client.FieldOption{}, invalid
	}
	delta, err := strconv.ParseInt(m[2], 10, 64)
	if err != nil {
		return "", client.FieldOption{}, invalid
	}
	var bounds []client.BoundOption
	for _, b := range boundPattern.FindAllStringSubmatch(m[3], -1) {
		n, err := strconv.ParseInt(b[2], 10, 64)
		switch {
		case err != nil:
			return "", client.FieldOption{}, invalid
		case b[1] == "min":
			bounds = append(bounds, client.Min(n))
		default:
			bounds = append(bounds, client.Max(n))
		}
	}
	field = jsonobj.Pointer(m[1])
	return field, client.AddField(field, delta, bounds...), nil
}
