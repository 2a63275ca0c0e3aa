package loadcmd

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"

	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/loadcmd/rowfile"
	"trivet/internal/units"
)

// rowFlags holds the flags that turn rows into documents.
type rowFlags struct {
	key, ttlColumn, expiryColumn   string
	types, omit, columns           []string
	separator, null, encoding      string
	timezone                       string
	format, decimalMark, dateOrder *cli.Choice
	skipBadRows                    bool
}

// keyOnlyFlags are the flags that require --key.
var keyOnlyFlags = []string{"type", "ttl-column", "expiry-column", "null", "decimal-mark", "date-order", "timezone"}

var dialects = map[string]rowfile.Dialect{
	"csv": rowfile.CSV, "raw-csv": rowfile.UnmarkedCSV, "spreadsheet": rowfile.MarkedCSV, "tsv": rowfile.TSV, "copy": rowfile.Copy, "mongo": rowfile.MongoDB,
	"json": rowfile.PlainJSON,
}

func (f *rowFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.key, "key", "", "load each row as a JSON document, under a key built from this `template`")
	f.format = cli.ChoiceFlag(cmd, "format", "format of the input; always set it in a script", "auto", "csv", "raw-csv", "spreadsheet", "tsv", "copy", "json", "mongo")
	flags.StringSliceVar(&f.types, "type", nil, "column types as `COLUMN=TYPE`: text (the default), integer, decimal, boolean, time, date or json")
	flags.StringSliceVar(&f.omit, "omit", nil, "`columns` or fields to leave out")
	flags.StringVar(&f.ttlColumn, "ttl-column", "", "`column` with each row's TTL, or the time from which to compute it")
	flags.StringVar(&f.expiryColumn, "expiry-column", "", "`column` with the fixed time at which each row expires")
	cmd.MarkFlagsMutuallyExclusive("ttl-column", "expiry-column")
	flags.StringSliceVar(&f.columns, "columns", nil, "column `names` for a CSV file without a header")
	flags.StringVar(&f.separator, "separator", "", "CSV separator: a `character`, or tab (default: detected)")
	flags.StringVar(&f.null, "null", "", "unquoted CSV `text` that means null, besides the empty field")
	flags.StringVar(&f.encoding, "encoding", "", "`name` of the file's encoding if it is not Unicode, such as windows-1252")
	f.decimalMark = cli.ChoiceFlag(cmd, "decimal-mark", "decimal mark of numbers", "auto", "point", "comma")
	f.dateOrder = cli.ChoiceFlag(cmd, "date-order", "order of dates such as 01/02/2026", "auto", "dmy", "mdy")
	flags.StringVar(&f.timezone, "timezone", "", "`zone` of times without a UTC offset, such as UTC or Europe/Berlin")
	flags.BoolVar(&f.skipBadRows, "skip-bad-rows", false, "report invalid and duplicate rows, and load the others")
	cli.NeedValues(cmd, "key", "ttl-column", "expiry-column")
}

// options converts the flags to rowfile options.
func (f *rowFlags) options(cmd *cobra.Command) (*rowfile.Options, error) {
	if f.key == "" {
		if name := firstGiven(cmd, keyOnlyFlags); name != "" {
			return nil, fmt.Errorf("--%s requires --key", name)
		}
		if columns := strings.Join(trimAll(f.columns), ","); columns != "" && columns != "key,value" && columns != "value,key" {
			return nil, errors.New("without --key, --columns must be key,value or value,key")
		}
		if f.format.Value == "spreadsheet" || f.format.Value == "mongo" {
			return nil, fmt.Errorf("--format %s requires --key", f.format.Value)
		}
	}
	o := &rowfile.Options{
		Omit: trimAll(f.omit), Columns: trimAll(f.columns), TTLColumn: strings.TrimSpace(f.ttlColumn), Null: f.null,
		Dialect:      dialects[f.format.Value],
		ExpiryColumn: strings.TrimSpace(f.expiryColumn),
		DecimalMark:  map[string]byte{"point": '.', "comma": ','}[f.decimalMark.Value],
		DateOrder:    map[string]units.DateOrder{"dmy": units.DayFirst, "mdy": units.MonthFirst}[f.dateOrder.Value],
	}
	var err error
	if f.key != "" {
		if o.Key, err = rowfile.ParseTemplate(f.key); err != nil {
			return nil, fmt.Errorf("--key: %w", err)
		}
	}
	if o.Types, err = parseTypes(f.types); err != nil {
		return nil, fmt.Errorf("--type: %w", err)
	}
	if o.Separator, err = parseSeparator(f.separator); err != nil {
		return nil, fmt.Errorf("--separator: %w", err)
	}
	if o.Encoding, err = parseEncoding(f.encoding); err != nil {
		return nil, fmt.Errorf("--encoding: %w", err)
	}
	if name := strings.TrimSpace(f.timezone); strings.EqualFold(name, "UTC") {
		o.Zone = time.UTC
	} else if name != "" {
		if o.Zone, err = time.LoadLocation(name); err != nil {
			return nil, fmt.Errorf("--timezone: %w: use a name such as Europe/Berlin, and check that tzdata is installed", err)
		}
	}
	return o, nil
}

// firstGiven returns the first of the flags that is on the command line, or "".
func firstGiven(cmd *cobra.Command, names []string) string {
	if i := slices.IndexFunc(names, func(name string) bool { return cli.OnCommandLine(cmd, name) }); i >= 0 {
		return names[i]
	}
	return ""
}

func trimAll(names []string) (trimmed []string) {
	for _, name := range names {
		trimmed = append(trimmed, strings.TrimSpace(name))
	}
	return trimmed
}

func parseTypes(specs []string) (map[string]rowfile.Type, error) {
	types := map[string]rowfile.Type{}
	for _, spec := range specs {
		i := strings.LastIndexAny(spec, "=:")
		if i <= 0 {
			return nil, fmt.Errorf("expected COLUMN=TYPE, as in price=decimal, not %q", spec)
		}
		column := strings.TrimSpace(spec[:i])
		t, err := rowfile.ParseType(spec[i+1:])
		if err != nil {
			return nil, err
		}
		if earlier, ok := types[column]; ok && earlier != t {
			return nil, fmt.Errorf("column %q has two types", column)
		}
		types[column] = t
	}
	return types, nil
}

func parseSeparator(text string) (byte, error) {
	switch {
	case text == "":
		return 0, nil
	case text == `\t`, strings.EqualFold(text, "tab"):
		return '\t', nil
	case len(text) > 1, strings.ContainsAny(text, "\"\r\n"):
		return 0, fmt.Errorf("expected tab or one ASCII character other than a quote, not %q", text)
	}
	return text[0], nil
}

// parseEncoding returns the single-byte encoding with the given name. It returns nil for UTF-8 and UTF-16,
// which are detected automatically.
func parseEncoding(name string) (encoding.Encoding, error) {
	normalize := func(name string) string {
		return strings.NewReplacer(" ", "", "-", "", "_", "", "windows", "cp", "win", "cp", "latin1", "iso88591").Replace(strings.ToLower(name))
	}
	if n := normalize(name); n == "" || n == "utf8" || n == "utf16" {
		return nil, nil
	}
	for _, enc := range charmap.All {
		if m, ok := enc.(*charmap.Charmap); ok && normalize(m.String()) == normalize(name) {
			return m, nil
		}
	}
	return nil, fmt.Errorf("unsupported encoding %q: use a single-byte one such as windows-1252 or iso-8859-15, or convert the file with iconv", name)
}
