package connect

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPrintableQuotesTextThatWouldBreakALine(t *testing.T) {
	for text, want := range map[string]string{
		"plain":     "plain",
		"a b é €":   "a b é €",
		"":          "",
		"tab\t":     `"tab\t"`,
		"a\nb":      `"a\nb"`,
		`"quoted"`:  `"\"quoted\""`,
		`in"side`:   `in"side`,
		"\xff":      `"\xff"`,
		"\x1b[31m!": `"\x1b[31m!"`,
	} {
		require.Equal(t, want, Printable(text))
	}
}
