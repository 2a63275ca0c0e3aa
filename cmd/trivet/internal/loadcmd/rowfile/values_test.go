package rowfile

import (
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/stretchr/testify/require"

	"trivet/internal/units"
)

// requireResult treats a want that starts with "!" as part of an error message.
func requireResult(t *testing.T, input, want, got string, err error) {
	t.Helper()
	if why, fails := strings.CutPrefix(want, "!"); fails {
		require.ErrorContains(t, err, why, input)
		return
	}
	require.NoError(t, err, input)
	require.Equal(t, want, got, input)
}

func TestNumbersInLocalFormatsAreParsedOrRejected(t *testing.T) {
	for _, c := range []struct {
		parser  numberParser
		integer bool
		want    map[string]string
	}{
		{want: map[string]string{
			"19.90": "19.90", "+007": "7", "-.5": "-0.5", "5.": "5", "-0": "0", "\u221219,9": "-19.9", "0,125": "0.125", "1234,567": "1234.567",
			"1,234,567": "1234567", "1.234.567,891": "1234567.891", "1'234.567": "1234.567", "12,34,567.5": "1234567.5", "1,234E+05": "1.234e5",
			"(1,234.5)": "-1234.5", "5-": "-5", "-5-": "!expected a number",
			"1,234": "!--decimal-mark", "1.234": "!--decimal-mark", "1,2,3": "!expected a number", "12 34": "!expected a number",
			"$5": "!currency", "NaN": "!expected a number", "-": "!expected a number", "1e": "!expected a number", "1e309": "!exponent",
			strings.Repeat("9", 38): strings.Repeat("9", 38), strings.Repeat("9", 39): "!38 significant",
		}},
		{parser: numberParser{pointIsDecimal: true}, want: map[string]string{"1.234": "1.234", "1,234": "!--decimal-mark"}},
		{parser: numberParser{mark: ','}, want: map[string]string{"1.234": "1234", "1,234": "1.234", "1.5": "!expected a number"}},
		{parser: numberParser{mark: '.'}, want: map[string]string{"1.234": "1.234", "1,234": "1234", "1,5": "!expected a number"}},
		{parser: numberParser{pointIsDecimal: true}, integer: true, want: map[string]string{"12.000": "!--decimal-mark"}},
		{integer: true, want: map[string]string{"18446744073709551615": "18446744073709551615", "3.0": "3", "3.5": "!an integer", "1.2E+18": "!spreadsheet"}},
	} {
		for input, want := range c.want {
			parser := c.parser
			got, err := parser.parse(input, c.integer)
			requireResult(t, input, want, got, err)
		}
	}
	require.Contains(t, read("id,n\n1,1.234\n2,\"2,5\"\n", Options{Types: map[string]Type{"n": Decimal}}), "earlier rows use '.' as the decimal mark")
}

func TestTimesInCommonFormatsAreParsedOrRejected(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	require.NoError(t, err)
	for _, c := range []struct {
		o    Options
		want map[string]string
	}{
		{want: map[string]string{
			"2026-01-02T03:04:05.123456789Z": "2026-01-02T03:04:05.123456789Z", "2026-01-02 03:04:05-0130": "2026-01-02T04:34:05Z",
			"1890-01-01 00:53:28+00:53:28": "1890-01-01T00:00:00Z", "2026-01-02 03:04:05 +0000 UTC": "2026-01-02T03:04:05Z",
			"2026/1/2": "2026-01-02T00:00:00Z", "02.01.2026": "2026-01-02T00:00:00Z", "2-Jan-2026": "2026-01-02T00:00:00Z",
			"January 2, 2026": "2026-01-02T00:00:00Z", "13/01/2026": "2026-01-13T00:00:00Z", "1/13/2026 12:05 AM UTC": "2026-01-13T00:05:00Z",
			"01/02/2026": "!--date-order", "2026-01-02 03:04:05": "!--timezone", "2026-02-30": "!no such date", "2026-01-02 25:00Z": "!no such date",
			"1/2/26": "!four-digit year", "46024": "!expected a time", "0044-03-15 BC": "!expected a time", "9999-12-31 23:00-02": "!no such date",
		}},
		{Options{DateOrder: units.MonthFirst}, map[string]string{"01/02/2026": "2026-01-02T00:00:00Z", "13/01/2026": "!no such date"}},
		{Options{DateOrder: units.DayFirst, Zone: berlin}, map[string]string{
			"01/07/2026 1:00 pm": "2026-07-01T11:00:00Z", "2026-01-02": "2026-01-01T23:00:00Z", "2026-01-02 03:00Z": "2026-01-02T03:00:00Z",
			"2026-03-29 02:30": "!no such date", "2026-10-25 02:30": "2026-10-25T00:30:00Z",
		}},
	} {
		for input, want := range c.want {
			got, err := newConverter(&c.o, true, nil, func(int, string) {}).parseTime(input, Time)
			requireResult(t, input, want, got.UTC().Format(time.RFC3339Nano), err)
		}
	}
}
