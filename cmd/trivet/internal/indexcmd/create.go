package indexcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/jsonobj"
)

func newCreate() *cobra.Command {
	var spec client.IndexSpec
	cmd := &cobra.Command{
		Use:   "create NAME --prefix PREFIX --field FIELD[:TYPE]...",
		Short: "Create an index and wait until it is built",
		Long: `Create an index on the JSON documents under a prefix, and wait until the existing
ones are indexed. Writes continue during the build. Repeating the command with
the same definition has no effect. Any definition replaces a failed index.

FIELD is a JSON Pointer such as /address/city. TYPE is text (the default),
text-fold (ignores the case of A to Z), decimal, boolean or time (RFC 3339).
A document whose field is missing or null has no entry, unless the field has a
--default. With --each, every distinct element of an array has an entry.

The index rejects a document that is invalid, or has a field of the wrong type or
size. With --lenient, it skips that document instead, and no query finds it.

The exit status is 1 if the name has another definition or the build fails, for
example on duplicates in a unique index. trivet index report lists them all.`,
		Example: `  trivet index create email --prefix users/ --field /email:text-fold --unique
  trivet index create price --prefix items/ --field /kind --field /price:decimal
  trivet index create tag --prefix items/ --field /tags --each /tags`,
		Args: cli.TakesNames(1, 1),
	}
	cmd.Flags().StringVar(&spec.Prefix, "prefix", "", "key prefix of the documents")
	fields := cmd.Flags().StringArray("field", nil, "indexed field, given as FIELD[:TYPE] (up to six, in sort order)")
	cmd.Flags().BoolVar(&spec.Unique, "unique", false, "reject documents that have the same values as another")
	cmd.Flags().BoolVar(&spec.Strict, "strict", false, "fail if the index exists and is lenient")
	cmd.Flags().BoolVar(&spec.Lenient, "lenient", false, "skip the documents that cannot be indexed, instead of rejecting them")
	cmd.MarkFlagsMutuallyExclusive("lenient", "strict")
	cmd.MarkFlagsMutuallyExclusive("lenient", "unique")
	cli.NotFromEnv(cmd, "strict")
	cli.NotFromEnv(cmd, "lenient")
	defaults := cmd.Flags().StringArray("default", nil, "value to index for a missing or null field, given as FIELD=VALUE")
	arrays := cmd.Flags().StringArray("each", nil, "indexed field that is an array of up to 64 values")
	cli.NotFromEnv(cmd, "default")
	cli.NotFromEnv(cmd, "each")
	noWait := cmd.Flags().Bool("no-wait", false, "do not wait for the build")
	for _, name := range []string{"prefix", "field"} {
		_ = cmd.MarkFlagRequired(name) // fails only if there is no such flag
		cli.NotFromEnv(cmd, name)
		cli.NeedValues(cmd, name)
	}
	return action(cmd, func(ctx context.Context, c *client.Client, args []string, asJSON bool) error {
		for _, text := range *fields {
			field, err := parseField(text)
			if err != nil {
				return err
			}
			if at := strings.LastIndexByte(text, ':'); at >= 0 {
				text = text[:at]
			}
			if err := cli.CheckDots("field", text); err != nil {
				return err
			}
			spec.Fields = append(spec.Fields, field)
		}
		if err := setOptions(spec.Fields, *defaults, *arrays); err != nil {
			return err
		}
		name := args[0]
		if err := c.DeclareIndex(ctx, name, spec); err != nil {
			return err
		}
		info, err := c.Index(ctx, name)
		if err == nil && (!*noWait || info.State == client.IndexFailed) {
			info, err = await(ctx, cmd, c, name)
		}
		switch {
		case errors.Is(err, client.ErrIndexFailed):
			return cli.PartlyDone{Err: err, Done: cmp.Or(reportHint(ctx, c, info), "remove it with trivet index drop")}
		case err != nil:
			return cli.Failf(cli.ExitUnknown, "%w; the index was created and its build continues: see trivet index status", cli.InnerError{Err: err})
		case asJSON:
			err = printJSON(cmd.OutOrStdout(), info)
		default:
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "index %s is %s: %d entries, %d skipped, %s documents indexed\n",
				connect.Printable(name), info.State, info.Entries, info.Skipped, coverage(info))
		}
		warnIfNothingMatches(ctx, cmd.ErrOrStderr(), c, info)
		warnOfEncodedTwice(ctx, cmd.ErrOrStderr(), c, info)
		if hint := reportHint(ctx, c, info); hint != "" {
			fmt.Fprintln(cmd.ErrOrStderr(), "trivet: the index omits documents:", hint)
		}
		return cli.AfterWrite(err)
	})
}

// warnIfNothingMatches warns of an index that is empty although its prefix has keys. That is usually
// a misspelled field, which would leave a unique index enforcing nothing.
func warnIfNothingMatches(ctx context.Context, stderr io.Writer, c *client.Client, info client.IndexInfo) {
	if info.State != client.IndexReady || info.Entries > 0 {
		return
	}
	// The index exists, so a failed count must not fail the command.
	if keys, err := c.Count(ctx, client.Prefix(info.Prefix)); err == nil && keys > 0 {
		fmt.Fprintf(stderr, "trivet: warning: no document under %q matches %s: check the field names, which are case-sensitive, and their types\n",
			info.Prefix, fieldsText(info.Fields))
	}
}

// warnOfEncodedTwice names up to three documents that were encoded as JSON twice, so that they are strings with
// an object inside. A lenient index accepts them without seeing their fields.
func warnOfEncodedTwice(ctx context.Context, stderr io.Writer, c *client.Client, info client.IndexInfo) {
	hasDefault := slices.ContainsFunc(info.Fields, func(f client.IndexField) bool { return f.Default != nil })
	if info.State != client.IndexReady || info.Documents+info.Skipped >= info.Total && !hasDefault {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, reportWait)
	defer cancel()
	r, _ := c.IndexReport(ctx, info.Name, 3) // the index exists, so a failure must not fail the command
	var keys []string
	for _, k := range r.Incomplete {
		if k.EncodedTwice {
			keys = append(keys, connect.Printable(k.Key))
		}
	}
	if len(keys) > 0 {
		fmt.Fprintf(stderr, "trivet: warning: the index neither finds nor checks the values of documents that were encoded as JSON twice, such as: %s; rewrite them as objects\n", strings.Join(keys, ", "))
	}
}

// await waits for the build and shows its progress.
func await(ctx context.Context, cmd *cobra.Command, c *client.Client, name string) (client.IndexInfo, error) {
	shown := cli.NewProgress(cmd.ErrOrStderr(), "")
	defer shown.End()
	return c.AwaitIndex(ctx, name, func(i client.IndexInfo) {
		shown.Show("building: scanned %d of %d keys (%d%%)", i.Scanned, i.Total, 100*i.Scanned/max(i.Total, 1))
	})
}

const textFold = "text-fold"

func parseField(text string) (client.IndexField, error) {
	at := strings.LastIndexByte(text, ':')
	if at < 0 {
		return client.IndexField{Field: jsonobj.Pointer(text)}, nil
	}
	f := client.IndexField{Field: jsonobj.Pointer(text[:at]), Type: client.IndexType(strings.ToLower(strings.TrimSpace(text[at+1:])))}
	switch f.Type {
	case textFold:
		f.Type, f.FoldASCII = client.IndexText, true
	case client.IndexText, client.IndexDecimal, client.IndexBoolean, client.IndexTime:
	default:
		return f, cli.Failf(cli.ExitUsage, "--field: unknown type %q: use text, text-fold, decimal, boolean or time; a name with a colon needs a type too", f.Type)
	}
	return f, nil
}

// setOptions applies --default and --each.
func setOptions(fields []client.IndexField, defaults, arrays []string) (err error) {
	for _, text := range defaults {
		name, value, ok := strings.Cut(text, "=")
		i := slices.IndexFunc(fields, func(f client.IndexField) bool { return ok && f.Field == jsonobj.Pointer(name) })
		if i < 0 {
			return cli.Failf(cli.ExitUsage, "--default: %q is not FIELD=VALUE for a field given with --field", text)
		}
		if fields[i].Default, err = valueOf(fields, i, value); err != nil {
			return err
		}
	}
	for _, name := range arrays {
		i := slices.IndexFunc(fields, func(f client.IndexField) bool { return f.Field == jsonobj.Pointer(name) })
		if i < 0 {
			return cli.Failf(cli.ExitUsage, "--each: %q is not a field given with --field", name)
		}
		fields[i].Each = true
	}
	return nil
}
